"""Finds the words in Python tests and in the project's modules that they import."""

import ast
import functools
import pathlib
import re

TESTS = pathlib.Path(__file__).resolve().parents[1]
FILES = list(TESTS.rglob("*.py"))
PACKAGE = re.compile(r"^(harness|torture)\.")
WORD = re.compile(r"[\w-]+")


def parse(path):
    """Returns the modules that a file imports, and the text of its strings other than docstrings."""
    imports, strings = imports_and_strings(path)
    return {PACKAGE.sub("", name).split(".")[0] for name in imports}, strings


@functools.cache
def imports_and_strings(path):
    """An import has its full name, such as harness.tap.expect."""
    nodes = list(ast.walk(ast.parse(path.read_text(encoding="utf-8"))))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    modules = [alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names]
    modules += [node.module + "." + alias.name for node in nodes if isinstance(node, ast.ImportFrom) for alias in node.names]
    strings = [str(node.value) for node in nodes if isinstance(node, ast.Constant) and node not in docstrings]
    return modules, " ".join(strings)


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
        for name in imports_and_strings(path)[0]:
            package = PACKAGE.match(name)
            folder = TESTS / package[1] if package else path.parent
            candidates = files_of(PACKAGE.sub("", name).split(".")[0])
            waiting |= ({file for file in candidates if file.parent == folder} or candidates) - seen
    return seen


def words(arguments):
    return {word for modules, strings in map(parse, sources(arguments)) for word in [*modules, *WORD.findall(strings)]}
