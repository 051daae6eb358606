// Requests to the JSON gateway of the member that served this page.
import { decode, encode } from "./bytes.js";

export class Refused extends Error {
  constructor(text, code) {
    super(text);
    this.code = code;
    this.isTooLarge = /too large|too many operations|larger than max/i.test(text); // etcd's API has no code for this
  }
}
export const DENIED = 7;
export const COMPACTED = 11;
const TIMEOUT = 4;
const UNAVAILABLE = 14;

const NO_QUORUM = "This member has no quorum. Retry when a majority of the members is reachable.";
const MEMBER_GONE = "The member does not respond. Check that it is running.";
const LINK_GONE = "'keelfs ui' does not respond. If it has ended, close this tab.";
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
  isLink: false, // the page is served by `keelfs ui`, which asks for no password
  signIn: null, // shows the sign-in dialog; set by session.js
};

async function refusal(response) {
  const text = await response.text();
  if (response.status === 413) {
    return new Refused("etcdserver: request is too large", 0);
  }
  try {
    const { message, code } = JSON.parse(text);
    return new Refused(message ?? `The member responded with HTTP status ${response.status}.`, code);
  } catch {
    return new Refused(text.trim() || `The member responded with HTTP status ${response.status}.`, 0);
  }
}

const isNobody = e => e.code === 16 || (e.code === 3 && e.message === "etcdserver: user name is empty");

// An author record (lib/kv/author.h) with only the program, in hexadecimal.
const PROGRAM_TAG = 8;
const authorWith = program =>
  [PROGRAM_TAG, program.length, ...new TextEncoder().encode(program)].map(byte => byte.toString(16).padStart(2, "0")).join("");

// Returns the response.  local: the request needs no leader; quiet: do not ask the user to sign in;
// program: the name to report for a write.
async function open(path, body, { signal, local = false, quiet = false, program }) {
  for (;;) {
    const used = session.token;
    let response;
    try {
      response = await fetch("../v3/" + path, {
        method: "POST",
        headers: {
          "Content-Type": "application/json",
          ...(used && { Authorization: used }),
          ...(program && { "Grpc-Metadata-Keelfs-Author": authorWith(program) }),
          ...(!local && { "Grpc-Metadata-Hasleader": "true" }), // fail at once instead of waiting for a leader
        },
        body,
        signal,
      });
    } catch (error) {
      throw error.name === "AbortError" ? error : new Refused(session.isLink ? LINK_GONE : MEMBER_GONE, 0);
    }
    if (response.ok) {
      return response;
    }
    const why = await refusal(response);
    if (!isNobody(why) || quiet || session.isLink) {
      why.message = messages[why.message] || why.message.replace(/^etcdserver: /, "");
      throw why;
    }
    if (used === session.token) { // otherwise the user has signed in meanwhile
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

// Reads a range of keys with their metadata.  `options` are further fields of the RangeRequest.
export async function range(from, end, { signal, ...options } = {}) {
  const request = { key: encode(from), extended: true, authors: !options.scan, ...options };
  if (end !== null) {
    request.range_end = encode(end);
  }
  const response = await read(request, signal);
  const keys = (response.kvs || []).map((kv, i) => ({
    key: decode(kv.key),
    value: options.keys_only || options.scan ? null : decode(kv.value),
    revision: Number(kv.mod_revision),
    created: Number(kv.create_revision),
    version: Number(kv.version),
    lease: kv.lease || "0",
    size: Number(response.extras?.[i]?.value_size || 0),
    time: response.extras?.[i]?.mtime_ns,
    author: response.authors?.[i]?.text ?? "",
    sum: response.extras?.[i]?.value_sum ?? 0,
    attrs: decode(response.extras?.[i]?.attrs),
  }));
  return {
    keys,
    more: !!response.more,
    next: response.next_key ? decode(response.next_key) : null,
    count: Number(response.count || 0),
    revision: Number(response.header.revision),
  };
}

// One bounded step through a range, without values.  `next` is where to continue, or null at the end.
export const scan = (from, end, options) => range(from, end, { scan: true, ...options });

export const valueAt = async (key, revision = 0) => (await range(key, null, { revision })).keys[0] ?? null;

export const facts = async (key, revision = 0) =>
  (await range(key, null, { keys_only: true, revision })).keys[0];

// Builds a compare that succeeds if the key's revision is still `seen`; 0 means that the key does not exist.
export const unchanged = (key, seen) => ({ key: encode(key), result: "EQUAL", target: "MOD", mod_revision: seen });

// Changes a key if its revision is still `seen`.
// Returns the new revision, or 0 if another client changed the key first.
async function change(key, seen, operation) {
  const response = await call("kv/txn", { compare: [unchanged(key, seen)], success: [operation] });
  return response.succeeded ? Number(response.header.revision) : 0;
}

// The key keeps its attribute record unless `attrs` replaces it.
export function put(key, value, seen, attrs = null) {
  const request = { key: encode(key), value: encode(value), ignore_lease: seen !== 0 };
  return change(key, seen, attrs === null ? { request_put: request }
    : { request_put_attrs: { ...request, set_attrs: true, attrs: encode(attrs) } });
}
export const remove = (key, seen) =>
  change(key, seen, { request_delete_range: { key: encode(key) } });

// Sends the requests on a stream, and yields its responses as they arrive.
export async function* stream(path, requests, signal) {
  const response = await open(path, requests.map(r => JSON.stringify(r)).join("\n"), { signal, local: true });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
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
    reader.cancel().catch(() => {}); // close the connection if the caller stops early
  }
}
