// Package clustercmd implements the commands that manage a broker cluster: `weida queue create`,
// `set` and `delete`, `weida connector create` and `delete`, `weida node` and `weida cluster`. It
// requires -tags cluster.
package clustercmd
