"""Prints a line "name: meaning" for each fact about the package argv[2] in the directory argv[1]."""

import annotationlib
import ast
import dataclasses
import enum
import importlib
import inspect
import pkgutil
import sys
from collections.abc import Iterator
from types import ModuleType
from typing import Any

# Special methods that callers rely on, and that no decorator adds depending on Python's version.
PROTOCOLS = {"__init__", "__call__", "__enter__", "__exit__", "__aenter__", "__aexit__", "__iter__", "__len__"}
PROTOCOLS |= {"__next__", "__aiter__", "__anext__"}


def spell(value: object) -> str:
    """Returns a text for an annotation or a constant that is the same in each run."""
    if isinstance(value, enum.Enum):
        return f"{type(value).__name__}.{value.name}"
    if value is None or isinstance(value, (str, bytes, int, float)):
        return repr(value)
    return value.__name__ if inspect.isclass(value) else "object"


def annotation(value: object) -> str:
    if value is inspect.Signature.empty:
        return "anything"
    return value if isinstance(value, str) else inspect.formatannotation(value)


def function(name: str, f: Any) -> Iterator[str]:
    """Each parameter is a fact, so that an optional one can be added."""
    signature = inspect.signature(f, annotation_format=annotationlib.Format.STRING)
    required = []
    for position, p in enumerate(signature.parameters.values()):
        if p.name == "self":
            continue
        if p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD):
            yield f"{name}({p.name}): at position {position}"
        if p.kind is not p.KEYWORD_ONLY and p.kind is not p.POSITIONAL_OR_KEYWORD:
            yield f"{name}({p.name}): {p.kind.description}"
        yield f"{name}({p.name}): takes {annotation(p.annotation)}"
        if p.default is p.empty:
            required.append(p.name)
        elif type(p.default) not in (int, float) or p.default == 0:  # other numbers are tuning
            yield f"{name}({p.name}): default {spell(p.default)}"
    kind = "async def" if inspect.iscoroutinefunction(f) else "def"
    yield f"{name}: {kind} that requires [{' '.join(required)}] and returns {annotation(signature.return_annotation)}"


def attributes(c: type) -> Iterator[str]:
    """Yields the names that a class declares as fields or assigns to self."""
    if dataclasses.is_dataclass(c):
        yield from (field.name for field in dataclasses.fields(c))
    for node in ast.walk(ast.parse(inspect.getsource(c))):
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and ast.unparse(node.value) == "self":
            yield node.attr


def is_ours(value: object) -> bool:
    return str(getattr(value, "__module__", "")).split(".")[0] == sys.argv[2]


def members(name: str, c: type) -> Iterator[str]:
    yield f"{name}: class"
    for base in c.__mro__[1:]:
        if not base.__name__.startswith("_") and base.__name__ not in ("object", "ReprEnum"):
            yield f"{name}: is a {base.__name__}"
    if issubclass(c, enum.Enum):
        yield from (f"{name}.{key}: equals {member.value!r}" for key, member in c.__members__.items())
    if hasattr(c, "_fields"):
        yield f"{name}: unpacks to [{' '.join(c._fields)}]"
    for owner in filter(is_ours, c.__mro__):
        yield from (f"{name}.{key}: attribute" for key in attributes(owner) if not key.startswith("_"))
        for key in vars(owner):
            if key.startswith("_") and key not in PROTOCOLS:
                continue
            member = getattr(c, key)
            if inspect.isfunction(member) or inspect.ismethod(member):
                yield from function(f"{name}.{key}", member)
            elif not isinstance(member, enum.Enum) or not issubclass(c, enum.Enum):
                yield f"{name}.{key}: attribute"


def exported(module: ModuleType) -> list[str]:
    """Returns __all__, or else the names that the module defines and does not import."""
    if hasattr(module, "__all__"):
        return list(module.__all__)
    imports = [n for n in ast.walk(ast.parse(inspect.getsource(module))) if isinstance(n, (ast.Import, ast.ImportFrom))]
    imported = {(alias.asname or alias.name).split(".")[0] for node in imports for alias in node.names}
    return [key for key in vars(module) if not key.startswith("_") and key not in imported]


def facts() -> Iterator[str]:
    package = importlib.import_module(sys.argv[2])
    names = [m.name for m in pkgutil.walk_packages(package.__path__, f"{sys.argv[2]}.") if "._" not in m.name]
    names = [name for name in names if name != "weir.codec"]  # it serves the conformance tests, and is not promised
    seen: dict[int, str] = {}  # the first name of each class and function
    for module in [package, *map(importlib.import_module, names)]:
        for key in exported(module):
            name, value = f"{module.__name__}.{key}", getattr(module, key)
            if not is_ours(value) or not (inspect.isclass(value) or inspect.isfunction(value)):
                yield f"{name}: value" if key == "__version__" else f"{name}: value {spell(value)}"
            elif seen.setdefault(id(value), name) != name:
                yield f"{name}: alias of {seen[id(value)]}"
            elif inspect.isclass(value):
                yield from members(name, value)
            else:
                yield from function(name, value)


if __name__ == "__main__":
    sys.path.insert(0, sys.argv[1])
    print(*facts(), sep="\n")
