/** The directory of the built files. ESM and CommonJS have no common way to name it, but both load this. */
export const directory: string = __dirname;
