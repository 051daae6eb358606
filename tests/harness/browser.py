"""Drives Chromium as a user would, with WebDriver over HTTP. It needs only the standard library."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

from harness import rig, tap
from harness.ports import free_ports

ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
BACKSPACE, ENTER, CONTROL, END = "\ue003", "\ue007", "\ue009", "\ue010"
# The browser can reach only this host.
ARGUMENTS = ["--headless=new", "--no-sandbox", "--disable-dev-shm-usage", "--disable-gpu", "--no-first-run",
             "--window-size=1280,900",
             "--disable-background-networking", "--disable-component-update", "--disable-sync",
             "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"]

# Finds a visible, usable element by its accessible name.
FIND = """
const [tags, name, within] = arguments;
return [...(within || document).querySelectorAll(tags)].find(e => e.getClientRects().length > 0
    && (e.getAttribute('aria-label') || e.labels?.[0]?.textContent || e.textContent).trim() === name) || null;
"""
CONTROLS = "button, a, input, textarea, select, summary, .row .name"


class Browser:
    def __init__(self, base: str, arguments: tuple[str, ...] = ()) -> None:
        for program in ("chromium", "chromedriver"):
            if shutil.which(program) is None:
                raise tap.Skip("%s is not installed" % program)
        self.base = "http://127.0.0.1:%d" % free_ports(1)[0]
        with open(os.path.join(base, "chromedriver.log"), "wb") as log:
            self.driver = subprocess.Popen(["chromedriver", "--port=%s" % self.base.rsplit(":", 1)[1]], stdout=log,
                                           stderr=log, preexec_fn=rig.die_with_parent, start_new_session=True,
                                           env=dict(os.environ, HOME=base))
        self.session = ""
        tap.wait_until(self._answers, 10, "chromedriver's first answer", 0.05)
        options = {"args": [*ARGUMENTS, "--user-data-dir=%s" % os.path.join(base, "profile"), *arguments]}
        self.session = "/session/" + self._ask("POST", "/session", {"capabilities": {"alwaysMatch": {
            "browserName": "chrome", "acceptInsecureCerts": True, "goog:chromeOptions": options,
            "goog:loggingPrefs": {"performance": "ALL", "browser": "ALL"}}}})["sessionId"]

    def _answers(self) -> bool:
        try:
            return bool(self._ask("GET", "/status")["ready"])
        except OSError:
            return False

    def _ask(self, method: str, path: str, body: dict[str, Any] | None = None) -> Any:
        request = urllib.request.Request(self.base + self.session + path, method=method,
                                         data=None if body is None else json.dumps(body).encode(),
                                         headers={"Content-Type": "application/json"})
        try:
            with urllib.request.urlopen(request) as answer:
                return json.load(answer)["value"]
        except urllib.error.HTTPError as error:
            raise tap.Failure("%s: %s" % (path, json.load(error)["value"]["message"].splitlines()[0])) from None

    def close(self) -> None:
        try:
            if self.session:
                self._ask("DELETE", "")
        finally:
            os.killpg(self.driver.pid, signal.SIGKILL)
            self.driver.wait()

    # --- looking ---

    def js(self, script: str, *arguments: Any) -> Any:
        return self._ask("POST", "/execute/sync", {"script": script, "args": arguments})

    def text(self) -> str:
        return str(self.js("return document.body.innerText"))

    def sees(self, *texts: str, limit: int = 8) -> None:
        """Waits until all the texts are on the page."""
        try:
            tap.wait_until(lambda: all(t in self.text() for t in texts), limit, "%s on the page" % (texts,), 0.05)
        except tap.Failure as failure:
            raise tap.Failure("%s; there is:\n%s" % (failure, self.text())) from None

    def log(self, kind: str) -> list[dict[str, Any]]:
        return list(self._ask("POST", "/se/log", {"type": kind}))

    def shot(self, path: str) -> None:
        import base64
        with open(path, "wb") as file:
            file.write(base64.b64decode(self._ask("GET", "/screenshot")))

    # --- doing ---

    def open(self, url: str) -> None:
        self._ask("POST", "/url", {"url": url})

    def back(self) -> None:
        self._ask("POST", "/back", {})

    @contextlib.contextmanager
    def other_tab(self) -> Iterator[None]:
        """Works in a new tab, and then closes it."""
        first = self._ask("GET", "/window")
        self._ask("POST", "/window", {"handle": self._ask("POST", "/window/new", {"type": "tab"})["handle"]})
        try:
            yield
        finally:
            self._ask("DELETE", "/window")
            self._ask("POST", "/window", {"handle": first})

    def switch_to_tab(self, url_end: str) -> None:
        """Selects a tab that a page has opened. The browser loads it again if it was discarded."""
        tab, = (one["targetId"] for one in self.command("Target.getTargets", {})["targetInfos"] if one["url"].endswith(url_end))
        self.command("Target.activateTarget", {"targetId": tab})
        self._ask("POST", "/window", {"handle": tab})

    def size(self, width: int, height: int) -> None:
        """Sets the size of the viewport, since a window cannot be as narrow as a phone."""
        self.command("Emulation.setDeviceMetricsOverride",
                     {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 500})

    def command(self, name: str, parameters: dict[str, Any]) -> Any:
        return self._ask("POST", "/goog/cdp/execute", {"cmd": name, "params": parameters})

    def find(self, name: str, tags: str = CONTROLS) -> dict[str, str]:
        found: dict[str, str] = tap.wait_until(lambda: self.js(FIND, tags, name), 8, "a control %r" % name, 0.05)
        return found

    def mouse(self, *steps: dict[str, Any]) -> None:
        self._ask("POST", "/actions", {"actions": [{"type": "pointer", "id": "mouse", "actions": steps}]})

    def point(self, name: str) -> None:
        """Moves the mouse onto the control, and follows it if the page has moved meanwhile."""
        script = "const e = (() => {%s})();" % FIND

        def is_reached() -> bool:
            place = self.js(script + """e?.scrollIntoView({ block: 'center' }); const r = e?.getBoundingClientRect();
                return r && { x: Math.round(r.x + r.width / 2), y: Math.round(r.y + r.height / 2) }""", CONTROLS, name)
            self.mouse({"type": "pointerMove", "duration": 0, **(place or {"x": 0, "y": 0})})
            return bool(self.js(script + "return e?.matches(':hover')", CONTROLS, name))
        tap.wait_until(is_reached, 8, "the mouse on %r" % name, 0.05)

    def click_in_place(self) -> None:
        self.mouse({"type": "pointerDown", "button": 0}, {"type": "pointerUp", "button": 0})

    def double_click_in_place(self, pause_ms: int) -> None:
        click = {"type": "pointerDown", "button": 0}, {"type": "pointerUp", "button": 0}
        self.mouse(*click, {"type": "pause", "duration": pause_ms}, *click)

    def click(self, name: str) -> None:
        """Retries if the page has redrawn the control between the search and the click."""
        def is_clicked() -> bool:
            try:
                self._ask("POST", "/element/%s/click" % self.find(name)[ELEMENT], {})
            except tap.Failure as failure:
                if "stale element" not in str(failure):
                    raise
                return False
            return True
        tap.wait_until(is_clicked, 8, "a click on %r" % name, 0.05)

    def type(self, name: str, text: str) -> None:
        """Replaces the field's contents with the text."""
        found = self.find(name, "input, textarea")
        if self.js("return !!arguments[0].closest('.CodeMirror')", found):
            # The editor's own field is hidden, and takes keys only through the focus.
            self.js("arguments[0].focus()", found)
            self.keys("a", CONTROL)
            self.keys(BACKSPACE + text.replace("\n", ENTER))
            return
        element = "/element/%s" % found[ELEMENT]
        self._ask("POST", element + "/clear", {})
        self._ask("POST", element + "/value", {"text": text})

    def keys(self, text: str, held: str = "") -> None:
        """Types at the cursor, while the keys in `held` are down."""
        steps = [*(("keyDown", key) for key in held), *((way, key) for key in text for way in ("keyDown", "keyUp")),
                 *(("keyUp", key) for key in held)]
        self._ask("POST", "/actions", {"actions": [
            {"type": "key", "id": "keyboard", "actions": [{"type": way, "value": key} for way, key in steps]}]})

    def press(self, key: str) -> None:
        """Presses a key in the focused element."""
        active = self._ask("GET", "/element/active")[ELEMENT]
        self._ask("POST", "/element/%s/value" % active, {"text": key})
