#!/usr/bin/env python3
"""lint.py on a small repository in which every file has a fault."""

import json
import os
import shutil
import subprocess
import sys
import tempfile

import tidy

HERE = os.path.dirname(os.path.abspath(__file__))
BAD_C = "#include <stdlib.h>\nint number(const char *text);\nint number(const char *text) { return atoi(text); }\n"
BAD_PYTHON = "import os\n\n\ndef untyped(value):\n    return value\n"


def write(root, path, text):
    os.makedirs(os.path.dirname(os.path.join(root, path)), exist_ok=True)
    with open(os.path.join(root, path), "w") as file:
        file.write(text)


def make_repository(root):
    def git(*arguments):
        subprocess.run(["git", "-c", "user.name=test", "-c", "user.email=test@example.org", "-C", root, *arguments],
                       check=True, stdout=subprocess.DEVNULL)

    def commit():
        git("add", "-A")
        git("commit", "-m", "change")

    git("init", "-q")
    for settings in (".clang-tidy", ".mypy.ini"):
        shutil.copy(os.path.join(HERE, "..", "..", settings), root)
    write(root, "a/released.c", BAD_C)
    write(root, "a/released.py", BAD_PYTHON)
    commit()
    git("tag", "release")
    git("mv", "a", "b")
    write(root, "kept.h", "#define ONCE(x) x + 0\n")
    write(root, "new.c", "")
    commit()
    git("tag", "last")
    write(root, "b/released.c", BAD_C.replace("text", "digits").replace("stdlib.h>", "stdlib.h> /* atoi */"))
    write(root, "new.c", '#include "new.h"\n' + BAD_C)
    write(root, "new.h", "#define TWICE(x) x + x\n")
    write(root, "unused.h", "#define THRICE(x) x + x + x\n")
    write(root, "script", "#!/usr/bin/env python3\n" + BAD_PYTHON)
    write(root, "tests/new.py", BAD_PYTHON)
    commit()
    git("mv", "b", "c")
    write(root, "page.md", "text\n" + ">" * 7 + " theirs\n")
    write(root, "compile_commands.json", json.dumps(
        [{"directory": root, "file": f, "command": "cc -c " + f} for f in ("new.c", "c/released.c")]))


def main():
    for tool in ("git", "clang-tidy-22", "flake8", "mypy"):
        if shutil.which(tool) is None:
            print("1..0 # SKIP %s is not installed" % tool)
            return
    with tempfile.TemporaryDirectory() as root, tempfile.TemporaryDirectory() as tools:
        make_repository(root)
        os.symlink(shutil.which("git"), os.path.join(tools, "git"))
        full, whole, bare = (subprocess.run([sys.executable, os.path.join(HERE, "lint.py"), root, root, "release", "last"],
                                            env={**os.environ, "KEELFS_LINT": "changed", **env}, stdout=subprocess.PIPE,
                                            text=True).stdout for env in ({}, {"KEELFS_LINT": "all"}, {"PATH": tools}))
        archive = subprocess.check_output([sys.executable, os.path.join(HERE, "lint.py"), tools, tools], text=True)
    tap = tidy.Tap()
    for name, output, right in (
            ("a conflict marker is found", full, "# page.md:2\n" in full),
            ("new C files and headers are checked", full, all(s in full for s in ("new.c:4:", "new.h:1:", "unused.h:1:"))),
            ("new Python tests and scripts are checked", full, "tests/new.py:1:1: F401" in full and "script:2:1: F401" in full),
            ("types are required outside the tests only", full, "script:5: error" in full and "new.py:4" not in full),
            ("released files stay exempt after they are moved and changed", full, "released" not in full),
            ("C files of the last release are checked on request", full + whole, "kept.h:1:" in whole and "kept.h" not in full),
            ("a tree without history is skipped", archive, archive.startswith("1..0 # SKIP commit")),
            ("a missing tool is a skip, which CI refuses", bare, bare.count("# SKIP") == bare.count("is not installed") == 3)):
        tap.rule(name, [] if right else output.splitlines())
    tap.end()


if __name__ == "__main__":
    main()
