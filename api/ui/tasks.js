// Changes, undo and restore.  The code of the commands computes them, in a process that has the user's rights
// (cmd/history/page_*.c), and its messages are shown as they are.
import { cluster, isInDoubt, isQuorumError, lost, setQuorum, stream } from "./api.js";
import { arrayOf, decode, encode } from "./bytes.js";
import { count, el, withMachineNames } from "./dom.js";

const textIn = coded => new TextDecoder().decode(arrayOf(decode(coded)));

function linesIn(coded) {
  const lines = withMachineNames(textIn(coded)).split("\n").filter(Boolean);
  return lines.map(line => line.replace(/^Error: (?:etcdserver: )?(.)/, (_, first) => first.toUpperCase()));
}

// One element for each line of a task's messages, in which a click selects a command.
export const messageElements = lines => lines.map(line => {
  const [, text = line, command] = line.match(/^(.*? run: )(keelfs .*)$/) ?? [];
  return el(line.startsWith("  ") ? "span.message.state" : "span.message", {}, text, command && el("code.command", {}, command));
});

// Resolves to the task's result, with its `messages`.
async function run(request, { from, end }, { signal, showProgress }) {
  const whole = { ...request, key: encode(from), range_end: encode(end ?? ""), zone_minutes: -new Date().getTimezoneOffset() };
  for await (const response of stream("page/history", [whole], { signal, local: !!request.serializable })) {
    const messages = linesIn(response.messages);
    if (response.json) {
      return { ...JSON.parse(textIn(response.json)), messages };
    }
    if (response.ended) {
      throw Object.assign(new Error(messages.join(" ") || "The request failed without a message."), { details: messageElements(messages) });
    }
    if (response.all) {
      showProgress?.(`Restored ${Number(response.done ?? 0).toLocaleString("en")} of ${count(response.all, "key")}…`);
    }
  }
  throw lost(new Error());
}

// Runs a task that only reads.  Without a quorum, it reads the member's own replica.
export async function readingTask(request, range, signal) {
  if (cluster.hasQuorum) {
    try {
      return await run(request, range, { signal });
    } catch (error) {
      if (!isQuorumError(error)) {
        throw error;
      }
      setQuorum(false);
    }
  }
  return run({ ...request, serializable: true }, range, { signal });
}

// Runs an undo or a restore, which goes on even if the connection is lost.  Repeating it writes only what is left.
export function writingTask(request, range, showProgress) {
  return run(request, range, { showProgress }).catch(error => {
    const explains = error.isLost || (!error.details && isInDoubt(error));
    throw !explains ? error : Object.assign(new Error(`It is not known yet whether this has succeeded. ${error.message} ` +
      "You can safely try again."), { isLost: true });
  });
}
