// The text editor, and the syntax check before a save.  The libraries are Debian's (meson.build).
import "./codemirror.js";
import "./javascript.js";
import "./nginx.js";
import "./properties.js";
import "./shell.js";
import "./toml.js";
import "./xml.js";
import "./yaml.js";
import { DEFAULT_SCHEMA, Type, loadAll } from "./js-yaml.mjs";
import { bytesOf, textOf } from "./bytes.js";
import { ask, el } from "./dom.js";

const RENDERED_MAX = 500; // lines
const JSON_MODE = "application/json";
const MODES = [[/\.json$/i, JSON_MODE], [/\.ya?ml$/i, "yaml"], [/\.toml$/i, "toml"], [/\.xml$/i, "xml"], [/\.(ba)?sh$/, "shell"],
  [/nginx.*(\.conf$|\/sites-\w+\/)/, "nginx"], [/\.(ini|conf|cfg|cnf|env|properties|service|timer)$/i, "properties"]];

// Programs define tags of their own, such as !include, so every tag is accepted.
const schema = DEFAULT_SCHEMA.extend(["scalar", "sequence", "mapping"].map(kind => new Type("", { kind, multi: true })));
const PARSERS = new Map([[JSON_MODE, ["JSON", text => JSON.parse(text.replace(/^\ufeff/, ""))]],
  ["yaml", ["YAML", text => loadAll(text, { schema })]]]);

// Returns the parser's message, or null if the text parses.
function errorIn(mode, text) {
  try {
    PARSERS.get(mode)[1](text);
    return null;
  } catch (error) {
    return error.message;
  }
}

// The key's name decides the language.  If it does not, the stored value does, since etcd clients use no suffixes.
function modeOf(key, stored) {
  const text = textOf(stored ?? "") ?? "";
  return MODES.find(([pattern]) => pattern.test(key))?.[1] ??
    (/^\s*[{[]/.test(text) && errorIn(JSON_MODE, text) === null ? JSON_MODE : /^#!.*sh\b/.test(text) ? "shell" : null);
}

// Resolves to true if the value parses, is in no language that is checked, or the user wants to save it anyway.
export async function confirmSyntax(key, value, stored = null) {
  const mode = modeOf(key, stored);
  const text = PARSERS.has(mode) ? textOf(value) : undefined;
  const why = text === undefined ? null : text === null ? "The value is not UTF-8 text." : errorIn(mode, text);
  return why === null || !!await ask(`This is not valid ${PARSERS.get(mode)[0]}`,
    [el("pre.value", {}, why), el("p.state", {}, "The programs that read it may fail.")], "Save anyway", () => true, { class: "danger" });
}

addEventListener("keydown", event => {
  if (event.key === "F3" || (event.code === "KeyF" && (event.ctrlKey || event.metaKey))) {
    document.querySelector(".CodeMirror")?.CodeMirror.setOption("viewportMargin", Infinity);
  }
});

// Fills `place`, which must be on the page, with an editor.  value() returns the bytes to save.
export function openEditor(place, key, stored, { label, onInput, onSave }) {
  // If the line endings are mixed, each carriage return stays in its line as a visible character.
  const ending = ["\r\n", "\r"].find(one => stored.includes(one) && !/[\r\n]/.test(stored.replaceAll(one, "")));
  // A byte order mark stays outside the editor, so that nothing can be typed before it.
  const [mark] = /^(?:\xef\xbb\xbf)?/.exec(stored);
  const editor = globalThis.CodeMirror(place, {
    value: textOf(stored.slice(mark.length)),
    lineSeparator: ending ?? "\n",
    mode: modeOf(key, stored) ?? "null",
    // The browser's search finds only rendered lines.  In a long text they slow typing down, so they wait for Ctrl-F.
    viewportMargin: stored.split(ending ?? "\n").length <= RENDERED_MAX ? Infinity : 10,
    ...(stored.includes("\xc2\xa0") && { inputStyle: "textarea" }), // the default on phones turns no-break spaces into spaces
    lineNumbers: true,
    lineWrapping: true,
    smartIndent: false,
    indentWithTabs: /^\t/m.test(stored),
    screenReaderLabel: label,
    // Tab leaves the editor, as it leaves any other field.
    extraKeys: { Tab: false, "Shift-Tab": false, "Ctrl-Enter": onSave, "Cmd-Enter": onSave },
  });
  editor.on("change", onInput);
  editor.focus();
  return { value: () => mark + bytesOf(editor.getValue()), redraw: () => editor.refresh() };
}
