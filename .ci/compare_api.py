"""The part of .ci/compat that reads rustdoc's JSON.

    collect DOC_DIR API_DIR         move newly written JSON into a directory of one version's API
    compare TOOL RELEASED CURRENT   compare two such directories
    fingerprint API_DIR             print a hash of all that the comparison depends on

cargo-semver-checks runs on each library that changed. It ignores the types in signatures,
hand-written trait implementations and re-exports from other crates, so those are compared here.
So are additions: outside `debal::daemon`, a new public item must be `#[doc(hidden)]`.
"""

import gc
import hashlib
import json
import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

TYPES = ("struct", "enum", "union", "trait", "type_alias")
# Marks a type that users cannot name.
PRIVATE = "(private)"
# The one module whose documented API may grow.
LIBRARY = "debal::daemon::"
# Hidden items are internal, except these, which were released before that rule.
RELEASED_HIDDEN = {
    "debal::intercept_messages",
    "debal_fees_history::FeeHistory::plan",
    "sim_cluster::passthrough::DISHONEST",
    "sim_cluster::passthrough::run_dishonest",
}
# What cargo-semver-checks exits with when it ran and found a break.
LINTS_FAILED = 100
# These lints also fire for an item that is re-exported from another crate. `signatures` follows
# such re-exports, and reports real removals.
REMOVALS = [
    f"{kind}_missing"
    for kind in ("enum", "function", "module", "pub_module_level_const", "struct", "trait")
]


class Signature(NamedTuple):
    """A public item as its callers see it."""

    text: str
    hidden: bool
    # True in `debal::daemon`, and for a trait implementation, since a derived one cannot be hidden.
    may_be_added: bool


def named_types(text):
    return set(re.findall(r"\w+(?:::\w+)+", text))


def unpack(tagged):
    """The variant and content of one of rustdoc's enums."""
    return (tagged, None) if isinstance(tagged, str) else next(iter(tagged.items()))


def is_hidden(item):
    return any("doc(hidden)" in str(attribute) for attribute in item["attrs"])


def member_ids(kind, inner):
    """The fields, variants or trait items of an item."""
    if kind in ("struct", "variant"):
        fields = unpack(inner["kind"])[1] or []
        return fields["fields"] if isinstance(fields, dict) else fields
    return inner["variants"] if kind == "enum" else inner["items"] if kind == "trait" else []


class Api:
    """The public items of all libraries of a workspace."""

    def __init__(self, directory):
        self.files, self.features, self.crates = {}, {}, {}
        # Also procedural macros, whose items are not compared.
        self.libraries = set()
        for package in json.loads((directory / "metadata").read_bytes())["packages"]:
            for target in package["targets"]:
                if any(kind.endswith(("lib", "proc-macro")) for kind in target["kind"]):
                    self.libraries.add(package["name"])
                if "lib" in target["kind"]:
                    name = target["name"].replace("-", "_")
                    self.files[package["name"]] = directory / f"{name}.json"
                    self.features[package["name"]] = set(package["features"])
                    self.crates[name] = json.loads(self.files[package["name"]].read_bytes())
        self.definitions = {
            (tuple(summary["path"]), summary["kind"]): (crate, crate["index"][number])
            for crate in self.crates.values()
            for number, summary in crate["paths"].items()
            if number in crate["index"]
        }
        # (public path, is a type) -> (crate, item)
        self.public = {}
        # The paths without a hidden segment, also of modules and of re-exports from other projects.
        self.documented = set()
        for name, crate in self.crates.items():
            self.walk(name, *self.find(crate, crate["root"]), parents=[], hidden=False)
        # Where a type is defined -> what to call it.
        self.names = {self.origin(*found): path for path, found in self.types()}
        # Where a type is defined -> its paths that are not hidden.
        self.documented_as = {origin: [] for origin in self.names}
        for path, found in self.types():
            if path in self.documented:
                self.documented_as[self.origin(*found)].append(path)
        self.hidden_types = {
            self.names[origin] for origin, paths in self.documented_as.items() if not paths
        }

    def find(self, crate, number):
        """An item of this or another library of the workspace."""
        if str(number) in crate["index"]:
            return crate, crate["index"][str(number)]
        summary = crate["paths"].get(str(number))
        return summary and self.definitions.get((tuple(summary["path"]), summary["kind"]))

    def walk(self, path, crate, module, parents, hidden):
        if any(module is parent for parent in parents):
            return
        for number in module["inner"]["module"]["items"]:
            found = self.find(crate, number)
            if not found or found[1]["visibility"] != "public":
                continue
            name, use = found[1]["name"], found[1]["inner"].get("use")
            internal = hidden or is_hidden(found[1])
            if use:
                name, found = use["name"], self.find(crate, use["id"])
            internal = internal or bool(found and is_hidden(found[1]))
            kind = found and unpack(found[1]["inner"])[0]
            inside = path if use and use["is_glob"] else f"{path}::{name}"
            if not internal and inside != path:
                self.documented.add(inside)
            elif not internal and kind != "module":
                self.documented.add(f"{path}::{name}::*")
            if not found:
                continue
            if kind == "module":
                self.walk(inside, *found, parents + [module], internal)
            elif inside != path:
                self.public[inside, kind in TYPES] = found

    def types(self):
        """Public paths of types. A type's last path is its shortest documented one in its own crate."""
        def rank(pair):
            path, found = pair
            return path.startswith(f"{self.origin(*found)[0]}::"), path in self.documented, -len(path)

        return sorted(((path, it) for (path, is_type), it in self.public.items() if is_type), key=rank)

    def origin(self, crate, item):
        """Where a type is defined, through aliases that only rename it."""
        alias = item["inner"].get("type_alias")
        kind, target = unpack(alias["type"]) if alias else (None, None)
        if kind == "resolved_path" and not target["args"]:
            found = self.find(crate, target["id"])
            if found:
                return self.origin(*found)
        return tuple(crate["paths"][str(item["id"])]["path"])

    def follow(self, current):
        """Calls types by their current names."""
        for path, found in self.types():
            if (path, True) in current.public:
                old, new = self.origin(*found), current.origin(*current.public[path, True])
                self.names[old] = current.names[new]

    def closed_members(self, crate, item):
        """The members that callers must all name: in a literal, a `match` or an `impl`."""
        kind, inner = unpack(item["inner"])
        members = [crate["index"].get(str(number)) for number in member_ids(kind, inner)]
        if kind == "trait":
            bodies = ((one["name"], unpack(one["inner"])[1]) for one in members)
            return sorted(name for name, body in bodies if not body.get("has_body")) or ["none"]
        is_open = kind == "struct" and not all(it and it["visibility"] == "public" for it in members)
        if is_open or "non_exhaustive" in item["attrs"] or not members:
            return []
        return sorted(" ".join([one["name"], *self.closed_members(crate, one)]) for one in members)

    def show(self, crate, node, own="Self"):
        """A type, bound or argument list as text, without lifetimes."""
        def each(nodes):
            return ", ".join(filter(None, (self.show(crate, one, own) for one in nodes)))

        if node is None or isinstance(node, (bool, str)):
            return node if isinstance(node, str) else ""
        if isinstance(node, list):
            return each(node)
        if "id" in node:
            found = self.find(crate, node["id"])
            alias = found and found[1]["inner"].get("type_alias")
            if alias and not alias["generics"]["params"]:
                return self.show(found[0], alias["type"])
            name = self.names.get(self.origin(*found), PRIVATE) if found else None
            name = name or crate["paths"].get(str(node["id"]), {"path": [node["path"]]})["path"][-1]
            arguments = self.show(crate, node["args"], own)
            return f"{name}<{arguments}>" if arguments else name
        if len(node) > 1:
            return each(value for key, value in node.items() if key not in ("lifetime", "modifier"))
        kind, inner = unpack(node)
        if kind in ("lifetime", "outlives", "use"):
            return ""
        if kind == "generic":
            return own if inner == "Self" else inner
        if kind == "borrowed_ref":
            return ("&mut " if inner["is_mutable"] else "&") + each([inner["type"]])
        if kind == "array":
            return f"[{each([inner['type']])}; {inner['len']}]"
        form = {"tuple": "({})", "slice": "[{}]", "dyn_trait": "dyn {}", "impl_trait": "impl {}"}
        return form.get(kind, "{}").format(each([inner]))

    def signatures(self):
        """What each public item, member and trait implementation looks like to a caller."""
        shown = {path: Signature("", False, path.startswith(LIBRARY)) for path in self.documented}
        for (path, is_type), (crate, item) in self.public.items():
            scope = Signature("", path not in self.documented, path.startswith(LIBRARY))
            if is_type:
                shown.setdefault(path, scope)
            else:
                self.describe(shown, path, crate, item, "Self", scope)
        # A type can have several paths. Its members are listed once, under its main name.
        for origin, paths in self.documented_as.items():
            path = self.names[origin]
            crate, item = next(filter(None, (self.definitions.get((origin, kind)) for kind in TYPES)))
            in_library = "::".join(origin).startswith(LIBRARY)
            in_library = in_library or all(one.startswith(LIBRARY) for one in paths)
            scope = Signature("", not paths, in_library)
            # After `follow`, the name may be a path that this version lacks. It is then an addition.
            by_path = shown.get(path, Signature("", True, False))
            self.describe(shown, path, crate, item, "Self", scope)
            shown[path] = by_path._replace(text=shown[path].text)
            members = self.closed_members(crate, item)
            if members:
                shown[f"the exhaustive members of {path}"] = Signature(", ".join(members), not paths, True)
        return {key: signature for key, signature in shown.items() if PRIVATE not in key}

    def describe(self, shown, path, crate, item, own, scope):
        """Adds an item and its members. They inherit the flags of `scope`."""
        kind, inner = unpack(item["inner"])
        _, hidden, may_be_added = scope
        text = ""
        if kind == "function":
            inputs = self.show(crate, [typed for _, typed in inner["sig"]["inputs"]], own)
            text = f"{'async ' * inner['header']['is_async']}fn({inputs})"
            if inner["sig"]["output"]:
                text += f" -> {self.show(crate, inner['sig']['output'], own)}"
        elif kind in ("constant", "static", "assoc_const", "type_alias"):
            text = self.show(crate, inner["type"], own)
        elif kind == "struct_field":
            text = self.show(crate, inner, own)
        shown[path] = scope._replace(text=text)
        members = [(number, own, kind == "struct", hidden) for number in member_ids(kind, inner)]
        for number in inner.get("impls", inner.get("implementations", [])) if kind in TYPES else []:
            block = crate["index"][str(number)]["inner"]["impl"]
            if block["is_synthetic"]:
                continue
            target, trait = self.show(crate, block["for"]), self.show(crate, block["trait"])
            if not trait:
                internal = hidden or is_hidden(crate["index"][str(number)])
                members += [(member, target, True, internal) for member in block["items"]]
            elif trait not in ("StructuralPartialEq", "TrivialClone"):
                named = named_types(f"{trait} {target}")
                internal = hidden or not named.isdisjoint(self.hidden_types)
                shown[f"impl {trait} for {target}"] = Signature("", internal, may_be_added=True)
        for number, own, may_be_private, in_hidden in members:
            member = crate["index"].get(str(number))
            if member and (member["visibility"] == "public" or not may_be_private):
                scope = Signature("", in_hidden or is_hidden(member), may_be_added)
                self.describe(shown, f"{path}::{member['name']}", crate, member, own, scope)

    def digest(self, package):
        """Equal for two versions of a library that differ only in bodies, comments or place."""
        crate = self.crates[self.files[package].stem]
        ignored = ("span", "docs", "links", "crate_id")
        items = {
            number: [value for key, value in item.items() if key not in ignored]
            for number, item in crate["index"].items()
        }
        paths = {number: summary["path"] for number, summary in crate["paths"].items()}
        return hashlib.sha256(json.dumps([items, paths], sort_keys=True).encode()).hexdigest()

    def outline(self, crate, node):
        """An item with its members, without ids, places, comments and internal methods."""
        if isinstance(node, list):
            return [self.outline(crate, one) for one in node]
        if not isinstance(node, dict):
            return node
        if "inner" in node:
            kept = [node[key] for key in ("name", "visibility", "attrs", "deprecation")]
            return [*kept, self.outline(crate, node["inner"])]
        if "id" in node:
            path = crate["paths"].get(str(node["id"]), node)["path"]
            return [path, self.outline(crate, node.get("args"))]

        outline = {}
        for key, value in node.items():
            if isinstance(value, list) and any(isinstance(one, int) for one in value):
                members = [crate["index"].get(str(number)) for number in value]
                outline[key] = self.outline_members(crate, key, list(filter(None, members)))
            else:
                outline[key] = self.outline(crate, value)
        return outline

    def outline_members(self, crate, key, members):
        if key in ("impls", "implementations"):
            entries = []
            for block in members:
                inner = block["inner"]["impl"]
                if inner["trait"]:
                    entries.append(self.outline(crate, block))
                    continue
                head = [block["attrs"], self.outline(crate, {**inner, "items": []})]
                for method in (crate["index"][str(number)] for number in inner["items"]):
                    if method["visibility"] == "public" and not is_hidden(method):
                        entries.append([head, self.outline(crate, method)])
            return sorted(json.dumps(entry, sort_keys=True) for entry in entries)

        if key == "fields":
            # Of a struct's private fields, callers notice only whether there are any.
            visible = [one for one in members if one["visibility"] in ("public", "default")]
            return [len(visible) < len(members), self.outline(crate, visible)]
        return self.outline(crate, members)


def semver_checks(tool, released, current, package):
    """Whether the tool accepts the package. Passes are remembered beside the released API."""
    digest = current.digest(package)
    passed = released.files[package].parent / f"passed-{Path(tool).parents[1].name}" / digest
    if passed.exists() or digest == released.digest(package):
        return True
    print(f"compat: checking {package}", file=sys.stderr)
    command = [tool, "semver-checks", "--release-type", "minor", "--color", "never"]
    command += ["--baseline-rustdoc", released.files[package]]
    command += ["--current-rustdoc", current.files[package]]
    run = subprocess.run(command, capture_output=True, text=True, check=False)
    reports = run.stdout.split("--- failure ")[1:]
    if run.returncode != 0 and not (run.returncode == LINTS_FAILED and reports):
        raise RuntimeError(f"cargo-semver-checks could not check {package}:\n{run.stderr}")
    reports = [report for report in reports if report.split(":")[0] not in REMOVALS]
    for report in reports:
        print(f"--- {package}: {report}", flush=True)
    if not reports:
        passed.parent.mkdir(exist_ok=True)
        passed.touch()
    return not reports


def collect(docs, api):
    for path in Path(docs).glob("*.json"):
        crate = json.loads(path.read_bytes())
        # Copies of blanket implementations such as `Into` are most of a file, and of the run time.
        items = crate["index"].items()
        kept = {n: it for n, it in items if not it["inner"].get("impl", {}).get("blanket_impl")}
        for item in kept.values():
            kind, inner = unpack(item["inner"])
            for key in {"impls", "implementations"} & inner.keys() if kind in TYPES else ():
                inner[key] = [number for number in inner[key] if str(number) in kept]
        (Path(api) / path.name).write_text(json.dumps({**crate, "index": kept}))
        path.unlink()
        # Cargo looks for this file; without it, it would document an unchanged crate again.
        path.with_suffix("").mkdir(exist_ok=True)
        (path.with_suffix("") / "index.html").touch()


def fingerprint(directory):
    api = Api(Path(directory))
    signatures = api.signatures().items()
    parts = [
        sorted(api.libraries),
        {package: sorted(features) for package, features in api.features.items()},
        {key: one for key, one in signatures if not one.hidden or key in RELEASED_HIDDEN},
        {str(key): api.outline(*found) for key, found in api.public.items() if key[0] in api.documented},
    ]
    print(hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest())


def signature_breaks(before, now):
    for key, old in sorted(before.items()):
        parent = key.rpartition("::")[0]
        if old.hidden and key not in RELEASED_HIDDEN:
            continue
        if key not in now:
            if parent in now or parent not in before:
                yield f"{key}: removed"
        elif now[key].text != old.text:
            yield f"{key}: changed\n    released: {old.text}\n    now:      {now[key].text}"
        elif now[key].hidden and not old.hidden and not (parent in now and now[parent].hidden):
            yield f"{key}: released, so it cannot become #[doc(hidden)]"


def additions(before, now):
    """The new documented items, without the members of those."""
    is_new = lambda key: key not in before or before[key].hidden
    added = {key for key, new in now.items() if is_new(key) and not new.hidden and not new.may_be_added}
    return sorted(key for key in added if key.rpartition("::")[0] not in added)


def compare(tool, released, current):
    released, current = Api(Path(released)), Api(Path(current))
    released.follow(current)
    breaks = []
    for package in sorted(released.files):
        if package not in current.files:
            breaks.append(f"{package}: the library was removed or renamed")
            continue
        for feature in sorted(released.features[package] - current.features[package]):
            breaks.append(f"{package}: the feature {feature} was removed")
        if not semver_checks(tool, released, current, package):
            breaks.append(f"{package}: cargo-semver-checks failed, see above")
    before, now = released.signatures(), current.signatures()
    breaks += signature_breaks(before, now)
    added = [
        f"{package}: a new library; put its code in an existing crate"
        for package in sorted(current.libraries - released.libraries)
    ]
    added += [
        f"{key}: make it pub(crate), or #[doc(hidden)] if another crate needs it"
        for key in additions(before, now)
        if key.partition("::")[0] in released.crates
    ]
    for line in breaks:
        print(f"break: {line}")
    for line in added:
        print(f"addition: {line}")
    verdict = "compatible, and no additions outside debal::daemon"
    if breaks or added:
        verdict = f"{len(breaks)} breaks, {len(added)} additions outside debal::daemon; see CONTRIBUTING.md"
    print(f"compat: {len(released.files)} libraries, {len(before)} signatures: {verdict}")
    return 1 if breaks or added else 0


if __name__ == "__main__":
    # Millions of objects are loaded and none is garbage.
    gc.disable()
    # Python's own exit code for an exception, 1, would read as "incompatible".
    try:
        commands = {"collect": collect, "compare": compare, "fingerprint": fingerprint}
        sys.exit(commands[sys.argv[1]](*sys.argv[2:]))
    except Exception:
        sys.excepthook(*sys.exc_info())
        sys.exit(2)
