"""Every released name, parameter and default remains. Additions pass.

If this fails, restore the API. To pin a release, run this file with that release's package on the path.
"""

import importlib
import inspect
import re
import subprocess
import sys
import typing
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path, PurePosixPath

from leasehold import _fingerprints

PINS = Path(__file__).with_name("released_api.txt")
SUBMODULES = ["aio", "errors", "info", "redis", "testing", "redis.asyncio", "sqlalchemy"]
MODULES = ["leasehold", *(f"leasehold.{name}" for name in SUBMODULES)]
PUBLIC = re.compile(r"[a-zA-Z]\w*|__(init|call|a?enter|a?exit|await|a?iter|a?next|len|bool|getitem|contains|eq)__")
REQUIRES = " requires "

# Users' migrations, routers and dumps name these. The script has its own process, because apps are loaded only once.
DJANGO_FACTS = """
import django
from django.conf import settings
from django.db.migrations.loader import MigrationLoader

settings.configure(INSTALLED_APPS=["leasehold.django"])
django.setup()
for label, name in MigrationLoader(None).disk_migrations:
    print(f"leasehold.django has the migration {label}.{name}")
for model in django.apps.apps.get_models():
    path = f"{model.__module__}.{model.__name__}"
    print(f"{path} is the model {model._meta.label} of the table {model._meta.db_table}")
    for field in model._meta.concrete_fields:
        print(f"{path}.{field.name} is a field")
"""


def function_facts(path: str, function: Callable[..., object]) -> Iterator[str]:
    is_async = inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)
    # Callers cannot tell an async generator from a function that returns one.
    is_async |= path.endswith(".__aiter__")
    yield f"{path} is {'an async' if is_async else 'a'} function"
    if path.endswith("__") and not path.endswith(("__init__", "__call__")):
        return
    if function.__module__.startswith("redis."):
        # A wrapper has the parameters of the installed redis-py.
        return
    parameters = [each for each in inspect.signature(function).parameters.values() if each.name != "self"]
    for position, parameter in enumerate(parameters):
        name, kind = parameter.name, parameter.kind
        if kind is parameter.VAR_POSITIONAL:
            yield f"{path} takes *args from {position}"
        elif kind is parameter.VAR_KEYWORD:
            # `Unpack` is imported only for type checkers, so the annotation cannot be evaluated as a whole.
            options = re.fullmatch(r"Unpack\[(.+)\]", str(parameter.annotation))
            keys = eval(options[1], function.__globals__).__annotations__ if options else ["**kwargs"]
            yield from (f"{path} takes {key}" for key in keys)
        else:
            if kind is not parameter.POSITIONAL_ONLY:
                yield f"{path} takes {name}"
            if kind is not parameter.KEYWORD_ONLY:
                yield f"{path} takes {name} at {position}"
            if parameter.default is parameter.empty:
                yield f"{path}{REQUIRES}{name}"
            else:
                yield f"{path} defaults to {name}={parameter.default!r}"


def class_facts(path: str, cls: type) -> Iterator[str]:
    yield f"{path} is a class"
    if issubclass(cls, Exception):
        yield from (f"{path} is caught as {base.__module__}.{base.__name__}" for base in cls.__mro__[1:-3])
    names: set[str] = set()
    for base in cls.__mro__:
        if base.__module__.startswith("leasehold"):
            assigned = re.findall(r"\bself\.(\w+)", inspect.getsource(base))
            names.update(vars(base), inspect.get_annotations(base), assigned)
    for name in filter(PUBLIC.fullmatch, names):
        member = getattr(cls, name, None)
        if not inspect.isroutine(member) or not callable(member):
            yield f"{path}.{name} is an attribute"
        elif name != "__init__" or not re.search(r"\b_[a-zA-Z]", str(inspect.signature(member))):
            # Users do not call a constructor that takes a private type.
            yield from function_facts(f"{path}.{name}", member)


def facts() -> Iterator[str]:
    classes: dict[type, str] = {}
    for module in map(importlib.import_module, MODULES):
        own = [
            name
            for name, value in vars(module).items()
            if getattr(value, "__module__", None) == module.__name__ or typing.get_origin(value) is typing.Literal
        ]
        for name in filter(PUBLIC.fullmatch, getattr(module, "__all__", own)):
            path, value = f"{module.__name__}.{name}", getattr(module, name)
            if inspect.isclass(value):
                first = classes.setdefault(value, path)
                yield from class_facts(path, value) if first == path else [f"{path} is {first}"]
            elif inspect.isfunction(value):
                yield from function_facts(path, value)
            else:
                yield f"{path} exists"
                yield from (f"{path} includes {member!r}" for member in typing.get_args(value))


def django_facts() -> list[str]:
    return subprocess.check_output([sys.executable, "-c", DJANGO_FACTS], text=True).splitlines()


def released() -> set[str]:
    return set(PINS.read_text().splitlines())


def test_the_released_api_remains() -> None:
    pins = {fact for fact in released() if REQUIRES not in fact}
    assert pins
    assert sorted(pins - {*facts(), *django_facts()}) == []


def test_released_functions_require_no_new_argument() -> None:
    paths = {fact.split()[0] for fact in released()}
    assert [fact for fact in set(facts()) - released() if REQUIRES in fact and fact.split()[0] in paths] == []


def test_the_canonical_form_of_a_fingerprint_remains() -> None:
    """Its hash is stored since 0.1.4. With another form, the repeat of a stored call would be refused."""
    content = {
        "at": datetime.fromisoformat("2027-01-01T13:00:00+01:00"),
        "bytes": b"\x00\xff",
        "path": PurePosixPath("/a/b"),
        "tags": {"b", "ä"},
        "total": Decimal("49.90"),
        "wait": timedelta(seconds=90),
    }
    _, canonical = _fingerprints.of(content)
    expected = (
        '{"at":{"microseconds":1798804800000000},"bytes":"00ff","path":"/a/b",'
        r'"tags":["\"b\"","\"ä\""],"total":"49.9","wait":"0:01:30"}'
    )
    assert canonical == expected.encode()


if __name__ == "__main__":
    kept = {fact for fact in released() if REQUIRES not in fact}
    PINS.write_text("".join(f"{fact}\n" for fact in sorted(kept | {*facts(), *django_facts()})))
