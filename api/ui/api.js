// The JSON gateway of the node that served this page, and of no other.
import { decode, encode } from "./bytes.js";

export class Refused extends Error {
  constructor(text, code) {
    super(text);
    this.code = code;
  }
}
export const DENIED = 7;
export const COMPACTED = 11;

const said = {
  "etcdserver: permission denied": "Your user may not do this.",
  "etcdserver: mvcc: required revision has been compacted": "That revision has been compacted: it is no longer kept.",
  "etcdserver: mvcc: required revision is a future revision": "There is no such revision yet.",
  "etcdserver: authentication failed, invalid user ID or password": "Name or password is wrong.",
  "etcdserver: request is too large": "That is too large: --max-request-bytes is the limit.",
  "etcdserver: mvcc: database space exceeded": "The store is full: --quota-backend-bytes is the limit.",
};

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
    return new Refused(text.trim() || `The node answers ${answer.status}.`, 0);
  }
}

const isNobody = e => e.code === 16 || (e.code === 3 && e.message === "etcdserver: user name is empty");

// The answer's body, whole or as it comes.
export async function open(path, body, signal) {
  for (;;) {
    const used = session.token;
    let answer;
    try {
      answer = await fetch("/v3/" + path, {
        method: "POST",
        headers: { "Content-Type": "application/json", ...(used && { Authorization: used }) },
        body,
        signal,
      });
    } catch (error) {
      throw error.name === "AbortError" ? error : new Refused("The node does not answer.", 14);
    }
    if (answer.ok) {
      return answer;
    }
    const why = await refusal(answer);
    if (!isNobody(why) || path === "auth/authenticate") {
      why.message = said[why.message] || why.message.replace(/^etcdserver: /, "");
      throw why;
    }
    if (used === session.token) { // else somebody has signed in meanwhile
      await session.signIn();
    }
  }
}

export const call = async (path, request = {}, signal = undefined) =>
  (await open(path, JSON.stringify(request), signal)).json();

// Keys with what is known of them, values as they were asked for.
export async function range(from, end, options = {}) {
  const request = { key: encode(from), extended: true, ...options };
  if (end !== null) {
    request.range_end = encode(end);
  }
  const answer = await call("kv/range", request);
  const keys = (answer.kvs || []).map((kv, i) => ({
    key: decode(kv.key),
    value: options.keys_only ? null : decode(kv.value),
    revision: Number(kv.mod_revision),
    created: Number(kv.create_revision),
    version: Number(kv.version),
    lease: kv.lease || "0",
    size: Number(answer.extras?.[i]?.value_size || 0),
    time: answer.extras?.[i]?.mtime_ns,
    attrs: decode(answer.extras?.[i]?.attrs),
  }));
  return { keys, more: !!answer.more, count: Number(answer.count || 0), revision: Number(answer.header.revision) };
}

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

export const put = (key, value, seen) =>
  change(key, seen, { request_put: { key: encode(key), value: encode(value), ignore_lease: seen !== 0 } });
export const remove = (key, seen) =>
  change(key, seen, { request_delete_range: { key: encode(key) } });

// Messages of a stream, as they come; body: requests, one behind the other.
export async function* stream(path, requests, signal) {
  const answer = await open(path, requests.map(r => JSON.stringify(r)).join("\n"), signal);
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  let parts = [];
  try {
    for (let read; !(read = await reader.read()).done;) {
      let at = 0;
      for (let end; (end = read.value.indexOf("\n", at)) >= 0; at = end + 1) {
        const message = JSON.parse(parts.join("") + read.value.slice(at, end));
        parts = [];
        if (message.error) {
          throw new Refused(said[message.error.message] || message.error.message, message.error.grpc_code);
        }
        yield message.result;
      }
      parts.push(read.value.slice(at));
    }
  } finally {
    reader.cancel().catch(() => {}); // who has heard enough leaves no connection behind
  }
}
