// Reads the attributes of a share's trial (lib/kv/trial.h).
import { trialOf, trialRecords } from "./file.js";

export const hasTrial = item => trialOf(item) !== "";

const unescaped = word => word.replace(/%([\dA-F]{2})/g, (_, code) => String.fromCharCode(parseInt(code, 16)));
const shareName = word => (/^\w[\w.:@-]*$/.test(word ?? "") ? word : null);

function recordOf(machine, words) {
  const hasFailed = words[0] === "failed";
  const files = words.slice(hasFailed ? 2 : 0).map(word => word.match(/^(held|earlier|conflict|local):(.+)/s)).filter(Boolean)
    .map(([, kind, key]) => ({ kind, key: unescaped(key) }));
  return { machine, hasFailed, share: hasFailed ? shareName(words[1]) : null, files, hasMore: words.at(-1) === "more" };
}

// Reads the attributes of a directory's marker (cmd/share/README.md).  Returns the board of each share there: its
// newest verdict, the records of the machines, and its name and paths if they are known.
export function boardsOf(marker) {
  const boards = new Map();
  for (const [name, value] of trialRecords(marker)) {
    const [isKnown, scope = "", machine, serial] = name.match(/^(f[\da-f]{8}\.)?(?:on\.([^@]+)(?:@.*)?|([1-9]\d*)|paths)$/s) ?? [];
    if (!isKnown) {
      continue;
    }
    const board = boards.set(scope, boards.get(scope) ?? { records: [], paths: [marker.key] }).get(scope);
    const words = value.split(" ");
    if (machine) {
      board.records.push(recordOf(machine, name.includes("@") ? words : []));
    } else if (!serial) {
      Object.assign(board, { name: shareName(words[0]), paths: words.slice(1).map(unescaped) });
    } else if (BigInt(serial) > (board.verdict?.serial ?? 0n)) {
      const [outcome, judge = "", , , , revision] = words;
      board.verdict = { serial: BigInt(serial), outcome, machine: judge, revision, isEdit: words.length > 2 && words.at(-1) === "edit" };
    }
  }
  return [...boards.values()];
}
