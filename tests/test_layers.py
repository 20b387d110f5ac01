"""The rules of the source tree: imports point down, and a file holds one concept."""

from __future__ import annotations

import ast
import gc
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from functools import cache
from importlib import import_module
from pathlib import Path

import pytest

from tests.releases.surface import MODULES

ROOT = Path(__file__).parent.parent
PACKAGE = ROOT / "pubsub"

#: The docstring of a longer file says why it is "one file".
LONG_FILE_LINES = 600
MAX_FILE_LINES = 1000
MAX_BODY_LINES = 60

#: From the bottom up. A module may import its own package and lower layers, but no other package of
#: the same layer.
LAYERS = (
    ("_release", "runtime", "errors", "histogram"),
    ("values",),
    ("steps", "store_interfaces"),
    ("wire", "health", "router_interfaces"),
    ("credentials",),
    ("config",),
    ("interfaces",),
    ("part_interfaces", "plugin_support"),
    ("plugins",),
    ("router",),
    ("grants",),
    ("connection",),
    ("transport",),
    ("ocsp",),
    ("accounts", "consensus"),
    ("jetstream",),
    ("auth", "replay", "key_value"),
    ("client", "hooks"),
    ("cluster", "mqtt"),
    ("state",),
    ("logs",),
    ("process",),
    ("system", "monitor"),
    ("parts",),
    ("telemetry", "declared", "stamps", "http_gateway"),
    ("server",),
    ("launch",),
    ("embed", "service"),
    ("tap", "main", "passwd", "admin"),
    ("__main__",),
    ("testing",),
)
RANK = {name: rank for rank, names in enumerate(LAYERS) for name in names}

#: The same inside some packages. Names in one string may import each other.
INNER_LAYERS = {
    "pubsub.launch": (
        ("configured", "readiness"),
        ("workers", "embedding"),
        ("standalone",),
        ("twistd_service",),
    ),
    "pubsub.jetstream": (
        # the compiled twins in ``native`` belong to the modules that load them
        ("native",),
        ("clock_watch", "errors", "extensions", "fields", "limits", "patterns", "status"),
        ("timeouts",),
        ("admission",),
        ("claims", "lazy_heap", "responses", "sequence_sets", "subject_tree", "subscribers"),
        ("filters", "other_stores", "store"),
        ("streams consumers origins compiled interest interfaces names service_rules",),
        ("own_metadata",),
        ("advisories", "declarations", "service_writer", "usage"),
        ("lifecycle", "catalog"),
        ("shards", "replicas", "backups natsfiles", "disk_watch"),
        ("outlines",),
        ("api",),
        ("routing",),
        ("service clustered",),
        ("figures",),
    ),
    "pubsub.jetstream.lifecycle": (
        ("fence", "late_drops", "user_consumers"),
        ("host", "owners", "unserved"),
        ("interfaces",),
        ("consumers",),
        ("account",),
        ("deletion", "operations", "singles"),
        ("local",),
        ("members",),
        ("shared",),
    ),
}

#: Packages within one layer that still import each other. This list may only get shorter.
PACKAGE_CYCLES = [
    ["pubsub.config.blocks.authorization", "pubsub.config.blocks.operator"],
    ["pubsub.jetstream.backups", "pubsub.jetstream.natsfiles"],
    ["pubsub.jetstream.consumers", "pubsub.jetstream.origins", "pubsub.jetstream.streams"],
]

#: The only modules that may import the reactor; all others receive a clock.
REACTOR = (
    "pubsub/transport/",
    "pubsub/server.py",
    "pubsub/launch/configured.py",
    "pubsub/service.py",
    "pubsub/launch/standalone.py",
    "pubsub/tap.py",
    "pubsub/main.py",
    # an in-process server runs on the reactor of the test
    "pubsub/testing/inprocess.py",
    # the main function of a process
    "pubsub/testing/store_process.py",
)

#: Words that public names must not contain. The nouns and verbs of NATS say more: announce, send,
#: report, receive, request, remote.
VAGUE_WORDS = {
    "abroad", "anybody", "ask", "asked", "asker", "asks", "came", "comes", "elsewhere", "everybody",
    "goes", "hear", "heard", "hears", "nobody", "said", "say", "says", "somebody", "tell", "tells",
    "told", "went", "who", "whose",
}  # fmt: skip

#: Methods of :class:`pubsub.interfaces.IAccounts`, which plugins may call.
VAGUE_NAMES = {"connections_elsewhere", "servers_elsewhere"}

SOURCES = sorted(PACKAGE.rglob("*.py"))
#: the files to which the size limit applies: hand-written source in any language
TEXTS = sorted(p for kind in ("*.py", "*.pyx", "*.pxd", "*.h", "*.c") for p in PACKAGE.rglob(kind))


def _name(path: Path) -> str:
    return path.relative_to(ROOT).as_posix()


@cache
def _tree(path: Path) -> ast.Module:
    return ast.parse(path.read_text(encoding="utf-8"), str(path))


@cache
def _nodes(path: Path) -> list[ast.AST]:
    return [*ast.walk(_tree(path))]


@pytest.fixture(scope="module", autouse=True)
def _without_collections() -> Iterator[None]:
    """The trees have millions of objects, which each full collection would visit, also in later
    tests."""
    gc.disable()
    yield
    _tree.cache_clear()
    _nodes.cache_clear()
    gc.enable()


def _layer(module: str) -> str:
    """``pubsub.config.flags`` is in the layer ``config``."""
    return module.split(".")[1]


def _module(path: Path) -> str:
    parts = path.relative_to(ROOT).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


def _executed(node: ast.AST) -> Iterator[ast.AST]:
    """Like ``ast.walk``, without the blocks that only type checkers read."""
    yield node
    for_checkers = isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING"
    for child in node.orelse if for_checkers else ast.iter_child_nodes(node):
        if not isinstance(child, ast.expr):
            yield from _executed(child)


def _imports(path: Path, *, run_time: bool = False) -> Iterator[tuple[int, str]]:
    """Yield line and dotted name of all imports, including those inside functions.

    :param run_time: leave out the imports for type checkers.
    """
    for node in _executed(_tree(path)) if run_time else _nodes(path):
        if isinstance(node, ast.Import):
            yield from ((node.lineno, alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield node.lineno, node.module or "."
            yield from ((node.lineno, f"{node.module}.{alias.name}") for alias in node.names)


@pytest.mark.parametrize("path", SOURCES, ids=_name)
def test_modules_import_only_lower_layers(path: Path) -> None:
    """Every layer has a place in LAYERS."""
    module = _module(path)
    if module == "pubsub":
        assert not [name for _, name in _imports(path) if name != "__future__"]
        return
    own = _layer(module)
    wrong = []
    for line, name in _imports(path):
        if not name.startswith("pubsub.") or _layer(name) == own:
            continue
        other = _layer(name)
        if RANK[other] >= RANK[own]:
            wrong.append(f"{_name(path)}:{line} {own} imports {name}")
    assert not wrong


@pytest.mark.parametrize("path", sorted(PACKAGE.rglob("*.px[dy]")), ids=_name)
def test_compiled_modules_import_only_lower_layers(path: Path) -> None:
    own = _layer(_module(path))
    found = re.findall(r"^\s*(?:from|c?import)\s+pubsub\.(\w+)", path.read_text(), re.MULTILINE)
    assert [name for name in found if name != own and RANK[name] >= RANK[own]] == []


def _lines_with(pattern: str, package: str) -> list[str]:
    return [
        f"{_name(path)}: {line.strip()}"
        for path in TEXTS
        if path.is_relative_to(PACKAGE / package)
        for line in filter(re.compile(pattern).search, path.read_text("utf-8").splitlines())
    ]


def test_jetstream_does_not_know_mqtt() -> None:
    """MQTT registers what it needs: see ``pubsub/jetstream/service_rules.py``."""
    assert _lines_with("(?i)mqtt", "jetstream") == []
    assert _lines_with("(?i)mqtt", "parts")


def test_mqtt_does_not_know_how_streams_are_stored() -> None:
    """It appends through ``pubsub/jetstream/service_writer.py``."""
    inside = r"jetstream\.(store|native\.\w+_tail)\b|\bstore\.(_|(append|log|losses)\b)"
    assert _lines_with(inside, "mqtt") == []
    assert _lines_with(inside, "jetstream")


def _private_imports(package: str) -> set[str]:
    public = {f"pubsub.{name}" for name in MODULES}
    public |= {f"{each}.{name}" for each in public for name in import_module(each).__all__}
    names = {name for path in (PACKAGE / package).rglob("*.py") for _, name in _imports(path)}
    return {name for name in names - public if re.match(rf"pubsub\.(?!{package}\b)", name)}


def test_declared_streams_import_only_public_names() -> None:
    """They show that another package could provide such a plugin."""
    assert _private_imports("declared") == set()
    assert _private_imports("mqtt")


def test_a_loose_module_is_one_that_users_import() -> None:
    loose = {path.stem for path in PACKAGE.glob("[!_]*.py")}
    assert loose == {name for name in MODULES if "." not in name}


def test_there_are_no_relative_imports() -> None:
    """A full name shows the layer of a module."""
    wrong = [
        f"{_name(path)}:{node.lineno}"
        for path in SOURCES
        for node in _nodes(path)
        if isinstance(node, ast.ImportFrom) and node.level
    ]
    assert not wrong


def test_only_transport_and_entry_points_import_the_reactor() -> None:
    wrong = [
        f"{_name(path)}:{line} imports {name}"
        for path in SOURCES
        if not _name(path).startswith(REACTOR)
        for line, name in _imports(path)
        if name == "twisted.internet.reactor"
    ]
    assert not wrong


def test_top_level_links_are_never_imported() -> None:
    """``auth`` and ``cluster`` are names of our users' own modules."""
    # parsing all files would take seconds
    suspect = re.compile(r"^\s*(?:from|import)\s+(?:auth|cluster)\b", re.MULTILINE)
    wrong = [
        f"{_name(path)}:{line} imports {name}"
        for folder in ("pubsub", "tests", "bench", "examples", "docs")
        for path in sorted((ROOT / folder).rglob("*.py"))
        if suspect.search(path.read_text(encoding="utf-8"))
        for line, name in _imports(path)
        if name.partition(".")[0] in ("auth", "cluster")
    ]
    assert not wrong


def test_top_level_links_lead_into_the_package() -> None:
    for name in ("auth", "cluster"):
        link = ROOT / name
        assert link.is_symlink()
        assert link.resolve() == PACKAGE / name


def test_files_are_short() -> None:
    sizes = {_name(path): len(path.read_text(encoding="utf-8").splitlines()) for path in TEXTS}
    assert {name: size for name, size in sizes.items() if size > MAX_FILE_LINES} == {}


def test_long_files_say_why_they_are_one() -> None:
    unexplained = []
    for path in TEXTS:
        text = path.read_text(encoding="utf-8")
        docstring = re.search(r'"""(.*?)"""', text, re.DOTALL)
        explained = docstring is not None and re.search(r"\bone\s+file\b", docstring[1])
        if len(text.splitlines()) > LONG_FILE_LINES and not explained:
            unexplained.append(_name(path))
    assert unexplained == [], 'add "This is one file because ..." to the docstring'


def test_function_bodies_are_short() -> None:
    """Docstrings do not count."""
    long = {}
    for path in SOURCES:
        for node in _nodes(path):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                body = node.body[1:] if ast.get_docstring(node) else node.body
                size = (body[-1].end_lineno or 0) - body[0].lineno + 1 if body else 0
                if size > MAX_BODY_LINES:
                    long[f"{_name(path)}:{node.lineno} {node.name}"] = size
    assert long == {}


def _classes(path: Path) -> Iterator[ast.ClassDef]:
    return (node for node in _nodes(path) if isinstance(node, ast.ClassDef))


def _contract_bases(path: Path) -> set[str]:
    """Return the names of typing's ``Protocol`` and zope's ``Interface`` in a module."""
    return {
        alias.asname or alias.name
        for node in _tree(path).body
        if isinstance(node, ast.ImportFrom) and node.module in ("typing", "zope.interface")
        for alias in node.names
        if alias.name in ("Protocol", "Interface")
    }


def test_contracts_are_in_files_of_interfaces() -> None:
    found = set()
    for path in SOURCES:
        if path.name.endswith("interfaces.py"):
            continue
        roots = _contract_bases(path)
        for node in _classes(path):
            bases = {ast.unparse(base) for base in node.bases}
            derived = re.match("I[A-Z]", node.name) and any(re.match("I[A-Z]", b) for b in bases)
            if bases & roots or derived:
                found.add(f"{_name(path)} {node.name}")
    assert found == set()


def test_no_two_public_classes_have_the_same_name() -> None:
    names = Counter(node.name for path in SOURCES for node in _classes(path) if node.name[0] != "_")
    assert {name for name, count in names.items() if count > 1} == set()


def _defined_names(path: Path) -> Iterator[str]:
    """The names of functions, parameters, classes, variables and attributes."""
    if path.suffix != ".py":
        pattern = r"^ *(?:cdef|cpdef|def|class) [^(=\n]*?(\w+) *(?:[(=:]|$)"
        yield from re.findall(pattern, path.read_text(encoding="utf-8"), re.MULTILINE)
        return
    for node in _nodes(path):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            yield node.name
        elif isinstance(node, ast.arg):
            yield node.arg
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            yield node.id
        elif isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
            yield node.attr


def test_public_names_have_no_vague_words() -> None:
    vague = {
        name
        for path in [*SOURCES, *PACKAGE.rglob("*.px[dy]")]
        for name in _defined_names(path)
        if not name.startswith("_")
        if VAGUE_WORDS & {word.lower() for word in re.findall("[A-Z]?[a-z]+|[A-Z]+", name)}
    }
    assert vague == VAGUE_NAMES


def _used_names() -> Counter[str]:
    """Count the occurrences of each name in code, examples and documentation."""
    names: Counter[str] = Counter()
    for path in SOURCES:
        for node in _nodes(path):
            if isinstance(node, ast.Name):
                names[node.id] += 1
            elif isinstance(node, ast.Attribute):
                names[node.attr] += 1
            elif isinstance(node, ast.keyword) and node.arg:
                names[node.arg] += 1
            elif isinstance(node, ast.Constant) and isinstance(node.value, str):
                # plugins are named in strings: "pubsub.auth.nkeys:NKeysPlugin"
                names.update(re.findall(r"\w+", node.value) if " " not in node.value else ())
    others = [*PACKAGE.rglob("*.pyx"), *PACKAGE.rglob("*.pxd"), ROOT / "setup.py"]
    for folder, kind in (("docs", "*.rst"), ("docs", "*.py"), ("examples", "*.py")):
        others += (ROOT / folder).rglob(kind)
    others += [*(ROOT / "bench").rglob("*.py"), *(ROOT / "twisted").rglob("*.py")]
    for path in {*others} - {*(ROOT / "docs" / "_build").rglob("*")}:
        names.update(re.findall(r"\w+", path.read_text(encoding="utf-8")))
    return names


def test_public_names_are_not_only_for_tests() -> None:
    """Checks functions, methods and classes. Names like ``dataReceived`` are called by Twisted."""
    used = _used_names()
    unused = set()
    for path in SOURCES:
        exported = _exported(path)
        for node in _nodes(path):
            if isinstance(node, ast.FunctionDef | ast.ClassDef):
                public = re.fullmatch("[a-z][a-z0-9_]*|[A-Z].*", node.name)
                # the string in __all__ does not count as a use
                if public and used[node.name] <= (node.name in exported):
                    unused.add(node.name)
    assert unused == set()


def _exported(path: Path) -> set[str]:
    for node in _tree(path).body:
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "__all__":
            return set(ast.literal_eval(node.value))
    return set()


def _compiled_bodies(text: str) -> Iterator[tuple[str, int]]:
    """The functions of a Cython source, and the number of lines of each body without docstring."""
    head = re.compile(
        r"^( *)(?:cdef|cpdef|def) (?!class)[^\n=]*?(\w+)\([^:]*?\)[^\n:]*:\n", re.MULTILINE
    )
    for match in head.finditer(text):
        body = re.match(rf"(?:{match[1]} +\S.*\n|[ \t]*\n)*", text[match.end() :])
        assert body is not None
        code = re.sub(r'^\s*"""[\s\S]*?"""', "", body[0])
        yield match[2], len(code.strip().splitlines())


def test_bodies_of_compiled_functions_stay_small() -> None:
    sizes = {
        f"{_name(path)} {function}": size
        for path in sorted(PACKAGE.rglob("*.p[xy][xd]"))
        for function, size in _compiled_bodies(path.read_text(encoding="utf-8"))
    }
    assert len(sizes) > 300
    assert {name: size for name, size in sizes.items() if size > MAX_BODY_LINES} == {}


def test_packages_hold_a_docstring_and_all_and_nothing_else() -> None:
    wrong = []
    for path in SOURCES:
        if path.name == "__init__.py":
            tree = _tree(path)
            assert ast.get_docstring(tree), _name(path)
            wrong += [
                f"{_name(path)}:{node.lineno}"
                for node in tree.body[1:]
                if not (isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "__all__")
            ]
    assert not wrong


def _cycles(graph: dict[str, set[str]]) -> list[frozenset[str]]:
    """The strongly connected components of more than one node (Tarjan)."""
    numbers: dict[str, int] = {}
    lowest: dict[str, int] = {}
    stack: list[str] = []
    found = []

    def visit(node: str) -> None:
        numbers[node] = lowest[node] = len(numbers)
        stack.append(node)
        for other in graph[node]:
            if other not in numbers:
                visit(other)
            if other in stack:
                lowest[node] = min(lowest[node], lowest[other])
        if lowest[node] == numbers[node]:
            start = stack.index(node)
            component = frozenset(stack[start:])
            del stack[start:]
            if len(component) > 1:
                found.append(component)

    for node in graph:
        if node not in numbers:
            visit(node)
    return found


def _import_graph(*, run_time: bool) -> dict[str, set[str]]:
    """The modules that each module imports."""
    modules = {_module(path): path for path in SOURCES if path.name != "__init__.py"}
    return {
        module: {name for _, name in _imports(path, run_time=run_time) if name in modules}
        for module, path in modules.items()
    }


def _upward(package: str, layers: Sequence[Sequence[str]]) -> list[str]:
    """The imports within a package that do not point down, with those for type checkers."""
    places = {
        name: (rank, group)
        for rank, groups in enumerate(layers)
        for group in groups
        for name in group.split()
    }
    depth, wrong = package.count(".") + 1, []
    for path in SOURCES:
        if (module := _module(path)).startswith(f"{package}."):
            own = places[module.split(".")[depth]]
            for line, name in _imports(path):
                other = places[name.split(".")[depth]] if name.startswith(f"{package}.") else own
                if other != own and other[0] >= own[0]:
                    wrong.append(f"{_name(path)}:{line} imports {name}")
    return wrong


@pytest.mark.parametrize("package", INNER_LAYERS)
def test_imports_point_down_inside_packages(package: str) -> None:
    """Every module has a place in INNER_LAYERS."""
    assert _upward(package, INNER_LAYERS[package]) == []
    assert _upward(package, INNER_LAYERS[package][::-1])


def test_cycles_are_found() -> None:
    assert _cycles({"a": {"b"}, "b": {"c", "d"}, "c": {"a"}, "d": {"d"}}) == [frozenset("abc")]


def test_modules_form_no_cycle_at_run_time() -> None:
    """An import inside a function counts; one for type checkers does not."""
    assert [sorted(cycle) for cycle in _cycles(_import_graph(run_time=True))] == []


def test_packages_form_no_cycle() -> None:
    """Checks the packages in each folder, with their imports for type checkers."""
    graph: defaultdict[str, set[str]] = defaultdict(set)
    for module, others in _import_graph(run_time=False).items():
        for other in others:
            ours, theirs = module.split(".")[:-1], other.split(".")[:-1]
            for depth in range(1, min(len(ours), len(theirs)) + 1):
                if ours[:depth] != theirs[:depth]:
                    graph[".".join(ours[:depth])].add(".".join(theirs[:depth]))
                    graph.setdefault(".".join(theirs[:depth]), set())
                    break
    assert sorted(map(sorted, _cycles(graph))) == PACKAGE_CYCLES


def test_plugin_directory_has_no_init_file() -> None:
    """It would hide the plugins of all other packages."""
    assert [*(ROOT / "twisted").rglob("__init__.py")] == []
