"""Finds the words in Python tests and in the project's modules that they import."""

import ast
import pathlib
import re

TESTS = pathlib.Path(__file__).resolve().parents[1]
WORD = re.compile(r"[\w-]+")


def parse(path):
    """Returns the modules that a file imports, and the words of its strings other than docstrings."""
    nodes = list(ast.walk(ast.parse(path.read_text(encoding="utf-8"))))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    modules = [alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names]
    modules += [node.module + "." + alias.name for node in nodes if isinstance(node, ast.ImportFrom) for alias in node.names]
    strings = [str(node.value) for node in nodes if isinstance(node, ast.Constant) and node not in docstrings]
    return {module.removeprefix("harness.").split(".")[0] for module in modules}, set(WORD.findall(" ".join(strings)))


def words(arguments):
    """Takes the arguments of test commands, and ignores those that are not Python files."""
    files = list(TESTS.rglob("*.py"))
    waiting = {pathlib.Path(argument).resolve() for argument in arguments if argument.endswith(".py")}
    seen, found = set(), set()
    while waiting:
        path = waiting.pop()
        seen.add(path)
        modules, strings = parse(path)
        found |= modules | strings
        for module in modules:
            candidates = {file for file in files if file.stem == module}
            waiting |= ({file for file in candidates if file.parent == path.parent} or candidates) - seen
    return found
