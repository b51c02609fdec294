// WebTransport as a socket, with a lane for each long half of a stream (docs/weida/protocol.md, "WebTransport").
import { concat, Reader } from "./bytes.js";
import { Invalid, WeidaError } from "./errors.js";
import { ofHalf, readWebFrame, type Socket } from "./link.js";

// In milliseconds.
const CLOSE_TIMEOUT = 1000;
/** Fewer than servers allow, since some browsers wait for a lane instead of failing. */
const MAX_LANES = 16;

type Writer = WritableStreamDefaultWriter<Uint8Array>;

/** Opens a session. It fails if this browser, the network or the server has no WebTransport. */
export async function openSession(url: string, signal: AbortSignal): Promise<Socket> {
  try {
    const session = new WebTransport(url);
    session.closed.catch(() => {}); // the streams report it
    signal.addEventListener("abort", () => session.close());
    await session.ready;
    return socketOf(session, await session.createBidirectionalStream());
  } catch (error) {
    throw new WeidaError("unreachable", `no WebTransport at ${url}: ${(error as Error).message}`);
  }
}

/** Returns how many bytes are whole frames. An invalid frame counts, so that the link sees it. */
function wholeFrames(bytes: Uint8Array): number {
  const r = new Reader(bytes);
  for (let whole = 0; ; whole = r.at) {
    try {
      if (r.left === 0) return whole;
      readWebFrame(r);
    } catch (error) {
      return error instanceof Invalid && error.verdict === "Incomplete" ? whole : bytes.length;
    }
  }
}

/** Passes on the frames of a stream. They must stay whole, because those of other streams come in between. */
async function pump(stream: ReadableStream<Uint8Array>, data: (bytes: Uint8Array) => void): Promise<void> {
  let rest: Uint8Array = new Uint8Array();
  for (const reader = stream.getReader(); ; ) {
    const { value } = await reader.read();
    if (!value && rest.length > 0) throw new Error("a stream ends within a frame");
    if (!value) return;
    rest = concat([rest, value]);
    const whole = wholeFrames(rest);
    if (whole > 0) data(rest.subarray(0, whole));
    rest = rest.subarray(whole);
  }
}

function socketOf(session: WebTransport, first: WebTransportBidirectionalStream): Socket {
  const shared: Writer = first.writable.getWriter();
  /** By stream. Undefined stands for a half that travels on the shared stream. */
  const halves = new Map<bigint, Promise<Writer> | undefined>();
  let lanes = 0;
  let cut = (): void => {};
  // After the shared stream, which may still hold the server's reason.
  const laneFailed = (): void => void setTimeout(cut, CLOSE_TIMEOUT);

  function laneOf(id: bigint, last: boolean): Promise<Writer> | undefined {
    let lane = halves.get(id);
    if (!halves.has(id) && !last && lanes < MAX_LANES) {
      lanes++;
      lane = session.createUnidirectionalStream().then((stream) => stream.getWriter(), () => shared);
    }
    if (last) halves.delete(id);
    else halves.set(id, lane);
    return lane;
  }

  async function writeLane(lane: Promise<Writer>, frame: Uint8Array, last: boolean): Promise<void> {
    const writer = await lane; // its waiters resume in order
    await writer.write(frame);
    if (last && writer !== shared) await writer.close();
    if (last) lanes--;
  }

  async function acceptLanes(data: (bytes: Uint8Array) => void): Promise<void> {
    for (const reader = session.incomingUnidirectionalStreams.getReader(); ; ) {
      const { value } = await reader.read();
      if (!value) return;
      pump(value as ReadableStream<Uint8Array>, data).catch(laneFailed);
    }
  }

  return {
    lanes: true,
    write(bytes): void {
      const rest: Uint8Array[] = [];
      for (const r = new Reader(bytes); r.left > 0; ) {
        const start = r.at;
        const [type, id] = readWebFrame(r);
        const [is, last] = ofHalf(type);
        const [lane, frame] = [is ? laneOf(id, last) : undefined, bytes.subarray(start, r.at)];
        if (lane) writeLane(lane, frame, last).catch(laneFailed);
        else rest.push(frame);
      }
      if (rest.length > 0) shared.write(concat(rest)).catch(laneFailed);
    },
    close: () => void setTimeout(() => session.close(), CLOSE_TIMEOUT),
    listen(data, ended): void {
      cut = (): void => ended(new WeidaError("unreachable", "the connection was cut"));
      let accepting: Promise<void> | undefined;
      pump(first.readable, (bytes) => {
        data(bytes);
        accepting ??= acceptLanes(data).catch(laneFailed); // a lane must not overtake OPEN
      }).then(cut, cut);
    },
  };
}
