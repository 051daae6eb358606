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
const UNIMPLEMENTED = 12;
const UNAVAILABLE = 14;
export const UNAUTHENTICATED = 16;
const PLAIN_MAX = 256 << 10; // bytes of a value in an ordinary request
export const VALUE_MAX = 8 << 20; // bytes that the page can write (API_PAGE_VALUE_TEXT in api/internal.h)
const PART_MAX = 1 << 20; // bytes of a value in one response
const GROUP_MAX = 64; // requests
const REPLY_MS = 60000; // until a response begins; its body may take any time
const UPLOAD_RATE = 10; // bytes per ms, on the slowest link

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

// True if a write may have been committed although it failed.
export const isInDoubt = error => error.isLost || error.code === TIMEOUT || /timed out/.test(error.message);

// True if the member responded, but could not reach the cluster.
export const isQuorumError = error => error.code === UNAVAILABLE || error.code === TIMEOUT;

export const session = {
  token: "",
  isLink: false, // the page is served by `keelfs ui`, which asks for no password
  isSignedOut: false, // the member refuses the token
  isEnding: false, // the token is being revoked, after which the page is loaded again
  signIn: null, // shows the sign-in dialog; set by session.js
};

async function refusal(response) {
  const text = await response.text();
  if (response.status === 413) {
    return new Refused("etcdserver: request is too large", 0);
  }
  try {
    const parsed = JSON.parse(text);
    const { message, code } = parsed.error?.message ? parsed.error : parsed; // a stream nests its error
    return new Refused(message ?? `The member responded with HTTP status ${response.status}.`, code);
  } catch {
    // A proxy has answered in place of the member.
    return Object.assign(new Refused(/^[^<]+$/.test(text) ? text.trim() : `The server responded with HTTP status ${response.status}.`, 0),
      { isLost: response.status >= 500 });
  }
}

export const isNobody = e => e.code === UNAUTHENTICATED || (e.code === 3 && e.message.endsWith("user name is empty"));
export const lost = error => (error.name === "AbortError" ? error
  : Object.assign(new Refused(session.isLink ? LINK_GONE : MEMBER_GONE, 0), { isLost: true }));

// Returns the response.  local: the request needs no leader; quiet: do not ask the user to sign in.
async function open(path, body, { signal, local = false, quiet = false }) {
  for (;;) {
    const used = session.token;
    const late = new AbortController();
    const timer = setTimeout(() => late.abort(new Error()), REPLY_MS + body.length / UPLOAD_RATE);
    let response;
    try {
      response = await fetch("../v3/" + path, {
        method: "POST",
        headers: {
          "Content-Type": "application/json",
          ...(used && { Authorization: used }),
          ...(!local && { "Grpc-Metadata-Hasleader": "true" }), // fail at once instead of waiting for a leader
        },
        body,
        signal: signal ?? late.signal,
      });
    } catch (error) {
      throw lost(error);
    } finally {
      clearTimeout(timer);
    }
    if (response.ok) {
      return response;
    }
    const why = await refusal(response);
    session.isLink ||= isNobody(why) && why.message.includes("'keelfs ui'");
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
  (await open(path, JSON.stringify(request), options)).json().catch(error => Promise.reject(lost(error)));

// A view that is computed with the code of a command (admin/status/*_view.c).
export const view = request => call("page/view", request);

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

// Maps the items with an asynchronous function, GROUP_MAX at a time.
export async function mapInGroups(items, map) {
  const results = [];
  while (results.length < items.length) {
    results.push(...await Promise.all(items.slice(results.length, results.length + GROUP_MAX).map(item => map(item))));
  }
  return results;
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

// A large value comes in parts, so that the member can do other work in between.  Stock etcd sends all of it at once.
export async function valueAt(key, revision = 0) {
  const first = await range(key, null, { revision, value_max: PART_MAX });
  const item = first.keys[0] ?? null;
  while (item && item.value.length < item.size) {
    const { keys: [part] } = await range(key, null,
      { revision: revision || first.revision, value_max: PART_MAX, value_offset: item.value.length });
    if (part?.revision !== item.revision || part.sum !== item.sum || part.value === "") {
      throw new Error("The cluster was restored while the value was read. Retry.");
    }
    item.value = part.value.length === item.size ? part.value : item.value + part.value;
  }
  return item;
}

export const facts = async (key, revision = 0) =>
  (await range(key, null, { keys_only: true, revision })).keys[0];

// Changes a key if its revision is still `seen`; 0 means that the key does not exist.
// Returns the new revision, or 0 if another client changed the key first.
async function change(key, seen, operation, size = 0) {
  const request = { compare: [{ key: encode(key), result: "EQUAL", target: "MOD", mod_revision: seen }], success: [operation] };
  const plain = () => call("kv/txn", request);
  const response = await (size <= PLAIN_MAX ? plain()
    : call("page/large-txn", request).catch(error => (error.code === UNIMPLEMENTED ? plain() : Promise.reject(error)))); // stock etcd, or its proxy
  return response.succeeded ? Number(response.header.revision) : 0;
}

// The key keeps its attribute record unless `attrs` replaces it.
export function put(key, value, seen, attrs = null) {
  const request = { key: encode(key), value: encode(value), ignore_lease: seen !== 0 };
  return change(key, seen, attrs === null ? { request_put: request }
    : { request_put_attrs: { ...request, set_attrs: true, attrs: encode(attrs) } }, value.length);
}
export const remove = (key, seen) =>
  change(key, seen, { request_delete_range: { key: encode(key) } });

// A watch with `splits` sends a large revision in several responses.  This returns null until it has the last of them,
// and then all as one.  `held` has the earlier ones, by watch.
function joinRevision(held, response) {
  const responses = [...held.get(response.watch_id) ?? [], response];
  held.delete(response.watch_id);
  if (!response.events) {
    return response; // it ends the watch, if responses were held
  }
  if (Number(response.header.revision) < Number(response.events.at(-1).kv.mod_revision)) {
    held.set(response.watch_id, responses);
    return null;
  }
  const all = field => responses.flatMap(one => one[field] ?? []);
  return { ...response, events: all("events"), extras: all("extras"), authors: all("authors") };
}

// Sends the requests on a stream, and yields its responses as they arrive.
export async function* stream(path, requests, options = { local: true, quiet: true }) {
  const response = await open(path, requests.map(r => JSON.stringify(r)).join("\n"), options);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  const held = new Map();
  let parts = [];
  try {
    for (let read; !(read = await reader.read().catch(error => Promise.reject(lost(error)))).done;) {
      let at = 0;
      for (let end; (end = read.value.indexOf("\n", at)) >= 0; at = end + 1) {
        const message = JSON.parse(parts.join("") + read.value.slice(at, end));
        parts = [];
        if (message.error) {
          throw new Refused(messages[message.error.message] || message.error.message, message.error.grpc_code);
        }
        const result = joinRevision(held, message.result);
        if (result) {
          yield result;
        }
      }
      parts.push(read.value.slice(at));
    }
  } finally {
    reader.cancel().catch(() => {}); // close the connection if the caller stops early
  }
}
