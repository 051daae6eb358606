// Requests to the JSON gateway of the member that served this page.
import { decode, encode } from "./bytes.js";

export class Refused extends Error {
  constructor(text, code) {
    super(text);
    this.code = code;
  }
}
export const DENIED = 7;
export const COMPACTED = 11;
const TIMEOUT = 4;
const UNAVAILABLE = 14;

const NO_QUORUM = "This member has no quorum. Retry when a majority of the members is reachable.";
const messages = {
  "etcdserver: permission denied": "Permission denied. Ask an administrator for a role that covers this key.",
  "etcdserver: mvcc: required revision has been compacted": "That revision has been compacted. Choose a later one.",
  "etcdserver: mvcc: required revision is a future revision": "That revision does not exist yet. Choose an earlier one.",
  "etcdserver: authentication failed, invalid user ID or password": "The user name or password is wrong.",
  "etcdserver: request is too large": "The value is too large. The member's --max-request-bytes sets the limit.",
  "etcdserver: mvcc: database space exceeded": "The store is full. Compact its history or raise --quota-backend-bytes.",
  "etcdserver: no leader": NO_QUORUM,
};

// Without a quorum, reads come from the member's own replica and changes are refused.
export const cluster = { hasQuorum: true };

export function setQuorum(hasQuorum) {
  if (cluster.hasQuorum !== hasQuorum) {
    cluster.hasQuorum = hasQuorum;
    dispatchEvent(new Event("quorum"));
  }
}

// True if the member responded, but could not reach the cluster.
export const isQuorumError = error => error.code === UNAVAILABLE || error.code === TIMEOUT;

export const session = {
  token: "",
  signIn: null, // asks who it is; set by session.js
};

async function refusal(answer) {
  const text = await answer.text();
  try {
    const { message, code } = JSON.parse(text);
    return new Refused(message, code);
  } catch {
    return new Refused(text.trim() || `The member responded with HTTP status ${answer.status}.`, 0);
  }
}

const isNobody = e => e.code === 16 || (e.code === 3 && e.message === "etcdserver: user name is empty");

// Returns the response.  local: the request needs no leader; quiet: do not ask the user to sign in.
async function open(path, body, { signal, local = false, quiet = false }) {
  for (;;) {
    const used = session.token;
    let answer;
    try {
      answer = await fetch("/v3/" + path, {
        method: "POST",
        headers: {
          "Content-Type": "application/json",
          ...(used && { Authorization: used }),
          ...(!local && { "Grpc-Metadata-Hasleader": "true" }), // fail at once instead of waiting for a leader
        },
        body,
        signal,
      });
    } catch (error) {
      throw error.name === "AbortError" ? error : new Refused("The member does not respond. Check that it is running.", 0);
    }
    if (answer.ok) {
      return answer;
    }
    const why = await refusal(answer);
    if (!isNobody(why) || quiet) {
      why.message = messages[why.message] || why.message.replace(/^etcdserver: /, "");
      throw why;
    }
    if (used === session.token) { // else somebody has signed in meanwhile
      await session.signIn();
    }
  }
}

export const call = async (path, request = {}, options = {}) =>
  (await open(path, JSON.stringify(request), options)).json();

// A linearizable read, or a serializable one while there is no quorum.
async function read(request, signal) {
  if (cluster.hasQuorum) {
    try {
      return await call("kv/range", request, { signal });
    } catch (error) {
      if (!isQuorumError(error)) {
        throw error;
      }
      setQuorum(false);
    }
  }
  return call("kv/range", { ...request, serializable: true }, { signal, local: true });
}

// Keys with what is known of them, values as they were asked for.
export async function range(from, end, { signal, ...options } = {}) {
  const request = { key: encode(from), extended: true, authors: !options.scan, ...options };
  if (end !== null) {
    request.range_end = encode(end);
  }
  const answer = await read(request, signal);
  const keys = (answer.kvs || []).map((kv, i) => ({
    key: decode(kv.key),
    value: options.keys_only || options.scan ? null : decode(kv.value),
    revision: Number(kv.mod_revision),
    created: Number(kv.create_revision),
    version: Number(kv.version),
    lease: kv.lease || "0",
    size: Number(answer.extras?.[i]?.value_size || 0),
    time: answer.extras?.[i]?.mtime_ns,
    author: answer.authors?.[i]?.text ?? "",
    sum: answer.extras?.[i]?.value_sum ?? 0,
    attrs: decode(answer.extras?.[i]?.attrs),
  }));
  return {
    keys,
    more: !!answer.more,
    next: answer.next_key ? decode(answer.next_key) : null,
    count: Number(answer.count || 0),
    revision: Number(answer.header.revision),
  };
}

// One bounded step through a range, without values.  `next` is where to continue, or null at the end.
export const scan = (from, end, options) => range(from, end, { scan: true, ...options });

export const valueAt = async (key, revision = 0) => (await range(key, null, { revision })).keys[0] ?? null;

export const facts = async (key, revision = 0) =>
  (await range(key, null, { keys_only: true, revision })).keys[0];

// The compare that a key is still as it was seen; seen: its revision, 0: not there.
export const unchanged = (key, seen) => ({ key: encode(key), result: "EQUAL", target: "MOD", mod_revision: seen });

// Changes a key if it is still as it was seen.
// Returns the new revision, 0 when somebody else was first.
async function change(key, seen, operation) {
  const answer = await call("kv/txn", { compare: [unchanged(key, seen)], success: [operation] });
  return answer.succeeded ? Number(answer.header.revision) : 0;
}

// The key keeps its attribute record unless `attrs` replaces it.
export function put(key, value, seen, attrs = null) {
  const request = { key: encode(key), value: encode(value), ignore_lease: seen !== 0 };
  return change(key, seen, attrs === null ? { request_put: request }
    : { request_put_attrs: { ...request, set_attrs: true, attrs: encode(attrs) } });
}
export const remove = (key, seen) =>
  change(key, seen, { request_delete_range: { key: encode(key) } });

// Messages of a stream, as they come; body: requests, one behind the other.
export async function* stream(path, requests, signal) {
  const answer = await open(path, requests.map(r => JSON.stringify(r)).join("\n"), { signal, local: true });
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  let parts = [];
  try {
    for (let read; !(read = await reader.read()).done;) {
      let at = 0;
      for (let end; (end = read.value.indexOf("\n", at)) >= 0; at = end + 1) {
        const message = JSON.parse(parts.join("") + read.value.slice(at, end));
        parts = [];
        if (message.error) {
          throw new Refused(messages[message.error.message] || message.error.message, message.error.grpc_code);
        }
        yield message.result;
      }
      parts.push(read.value.slice(at));
    }
  } finally {
    reader.cancel().catch(() => {}); // who has heard enough leaves no connection behind
  }
}
