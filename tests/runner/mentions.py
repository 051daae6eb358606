"""Finds the words in Python tests and in the project's modules that they import."""

import ast
import functools
import pathlib
import re

TESTS = pathlib.Path(__file__).resolve().parents[1]
FILES = list(TESTS.rglob("*.py"))
PACKAGE = re.compile(r"^(harness|torture)\.")
WORD = re.compile(r"[\w-]+")


@functools.cache
def parse(path):
    """Returns the modules that a file imports, and the text of its strings other than docstrings."""
    nodes = list(ast.walk(ast.parse(path.read_text(encoding="utf-8"))))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    modules = [alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names]
    modules += [node.module + "." + alias.name for node in nodes if isinstance(node, ast.ImportFrom) for alias in node.names]
    strings = [str(node.value) for node in nodes if isinstance(node, ast.Constant) and node not in docstrings]
    return {PACKAGE.sub("", module).split(".")[0] for module in modules}, " ".join(strings)


@functools.cache
def files_of(module):
    return {file for file in FILES if file.stem == module}


def sources(arguments):
    """Returns the Python files among the arguments of test commands, and the project's files that they import."""
    waiting = {pathlib.Path(argument).resolve() for argument in arguments if argument.endswith(".py")}
    seen = set()
    while waiting:
        path = waiting.pop()
        seen.add(path)
        modules, _ = parse(path)
        for candidates in map(files_of, modules):
            waiting |= ({file for file in candidates if file.parent == path.parent} or candidates) - seen
    return seen


def words(arguments):
    return {word for modules, strings in map(parse, sources(arguments)) for word in [*modules, *WORD.findall(strings)]}
