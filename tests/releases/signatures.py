"""Writes a Rust program that uses every public item of a release with the types that it had, from rustdoc's JSON."""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Any

Json = dict[str, Any]

# Items of other crates whose public path is neither `CRATE::NAME` nor `std::MODULE::NAME`.
FOREIGN = {
    "axum_core::IntoResponse": "axum::response::IntoResponse",
    "futures_core::BoxStream": "futures_util::stream::BoxStream",
    "futures_core::Stream": "futures_util::Stream",
    "quinn_proto::ConnectionError": "quinn::ConnectionError",
    "ring::Tag": "ring::hmac::Tag",
    "rustls::TimeProvider": "rustls::time_provider::TimeProvider",
    "rustls_pki_types::CertificateDer": "rustls::pki_types::CertificateDer",
    "rustls_pki_types::PrivateKeyDer": "rustls::pki_types::PrivateKeyDer",
    "serde_core::Deserialize": "serde::Deserialize",
    "serde_core::DeserializeOwned": "serde::de::DeserializeOwned",
    "serde_core::Serialize": "serde::Serialize",
    "std::os::AsFd": "std::os::fd::AsFd",
    "tokio::AsyncRead": "tokio::io::AsyncRead",
    "tokio::AsyncWrite": "tokio::io::AsyncWrite",
    "tokio::Instant": "tokio::time::Instant",
    "tokio::TcpListener": "tokio::net::TcpListener",
    "tokio_rustls::TlsStream": "tokio_rustls::server::TlsStream",
    "wasmparser::Error": "wasmparser::BinaryReaderError",
}

# Traits that derives implement, and that no program may name.
UNSTABLE = {"StructuralPartialEq", "TrivialClone"}

# The traits of an `impl Trait` in a result that are checked, because they can be objects.
OBJECTS = {"Iterator", "Future", "Stream", "Display", "Fn", "FnMut"}


class PrivateError(Exception):
    """A type or a trait has no public path."""


def inner(value: Json | str) -> tuple[str, Any]:
    """Returns the variant and the content of an enum."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def is_public(item: Json, or_hidden: bool = False) -> bool:
    is_hidden = any("doc(hidden)" in str(it) for it in item["attrs"])
    return item["visibility"] in ("public", "default") and (or_hidden or not is_hidden)


def exports(crate: Json, module: Json, path: str, or_hidden: bool) -> Iterator[tuple[str, Json | None]]:
    """Yields each public path below a module with its item. An item of another crate is None."""
    for item in (crate["index"][str(it)] for it in module["inner"]["module"]["items"]):
        kind, content = inner(item["inner"])
        if kind == "impl" or not is_public(item, or_hidden):
            continue
        name, target = item["name"], item
        if kind == "use":
            name, target = content["name"], crate["index"].get(str(content["id"]))
        if kind == "use" and content["is_glob"]:
            yield from exports(crate, target, path, or_hidden)
            continue
        yield f"{path}::{name}", target
        if target and "module" in target["inner"]:
            yield from exports(crate, target, f"{path}::{name}", or_hidden)


class Release:
    """The crates of one release."""

    def __init__(self, crates: list[Json]) -> None:
        self.items: list[tuple[Json, str, Json | None]] = []
        # A public path for each item, by the path of its definition.
        self.paths: dict[str, str] = {}
        self.dependencies: set[str] = set()
        for crate in crates:
            root = crate["index"][str(crate["root"])]
            offered = list(exports(crate, root, root["name"], or_hidden=False))
            self.items += [(crate, path, item) for path, item in offered]
            # A hidden item is not promised, but may stand in the signature of one that is.
            for path, item in [*offered, *exports(crate, root, root["name"], or_hidden=True)]:
                if item and str(item["id"]) in crate["paths"]:
                    self.paths.setdefault("::".join(crate["paths"][str(item["id"])]["path"]), path)

    def public_path(self, defined: list[str]) -> str:
        if defined[0].startswith("coracle"):
            if "::".join(defined) not in self.paths:
                raise PrivateError(defined)
            return self.paths["::".join(defined)]
        crate, *modules, name = defined
        is_standard = crate in ("core", "alloc", "std")
        usual = "::".join(["std", *modules[:1], name] if is_standard else [crate, name])
        path = FOREIGN.get(usual, usual)
        if not is_standard:
            self.dependencies.add(path.partition("::")[0])
        return path

    def uses(self) -> Iterator[str]:
        """Yields a line of the program for each item, and for each of its members."""
        for crate, path, item in self.items:
            yield f"const _: () = {{ use {path} as it; }};"
            for scope, member in members(Scope(self, crate), path, item) if item else []:
                yield f"const _: () = {{ {scope.use(member)} }};"
                if member["inner"].get("function", {}).get("header", {}).get("is_async"):
                    yield f"const _: () = {{ {replace(scope, is_sent=True).use(member)} }};"


@dataclass(frozen=True)
class Scope:
    """The parent of an item: a module, a type, a variant or a trait."""

    release: Release
    crate: Json
    # The public path of the item itself, or of what it is a member of.
    path: str = ""
    generics: list[Json] = field(default_factory=list)
    # The type that `Self` stands for.
    own: Json | None = None
    trait: Json | None = None
    # The generated use checks that a future is `Send` if all its arguments are.
    is_sent: bool = False

    def get(self, number: int) -> Json:
        item: Json = self.crate["index"][str(number)]
        return item

    def use(self, item: Json) -> str:
        """Returns a function that compiles only while the item has its types."""
        kind, content = inner(item["inner"])
        name = self.path if self.own is None else f"<{self.type(self.own)}>::{item['name']}"
        if self.trait:
            name = f"<Own as {self.named(self.trait)}>::{item['name']}"
        match kind:
            case "function":
                return self.call(name, content)
            case "impl":
                return self.implementation(content)
            case "struct_field":
                pattern = f"{self.path} {{ {item['name']}: field, .. }}"
                body = f"if let {pattern} = it {{ let _: *const {self.type(content)} = field; }}"
                return self.function([], [f"it: &{self.type(self.own)}"], body)
            case "type_alias":
                alias = self.type(applied(item, content["generics"]))
                body = f"let _: *mut {self.type(content['type'])} = it;"
                return self.function([content["generics"]], [f"it: *mut {alias}"], body)
            case _:
                return self.function([], [], f"let _: *const {self.type(content['type'])} = &{name};")

    def implementation(self, block: Json) -> str:
        """Returns a function that compiles only while a type has a trait, with its associated types."""
        own, trait = self.type(block["for"]), self.named(block["trait"])
        lines = []
        for item in map(self.get, block["items"]):
            kind, content = inner(item["inner"])
            member = f"<{own} as {trait}>::{item['name']}"
            if kind == "assoc_type" and not content["generics"]["params"]:
                lines.append(f"let _: fn(*mut {member}) -> *mut {self.type(content['type'])} = |it| it;")
        # An inner function does not see the outer one's parameters, so it has them too.
        declared = (it for it in block["generics"]["params"] if "lifetime" not in it["kind"])
        # A bound has no elided lifetimes.
        bound = f"{own}: {trait}".replace("'_", "'static").replace("& ", "&'static ")
        # Like the header of the implementation, an argument implies that the type's references are valid.
        inputs = [f"_: std::marker::PhantomData<{own}>"]
        has = self.function([], inputs, "", name="has", further=bound)
        call = f"has::<{', '.join(it['name'] for it in declared)}>(std::marker::PhantomData);"
        return self.function([], inputs, f"{has} {call} {' '.join(lines)}")

    def call(self, name: str, function: Json) -> str:
        inputs = [f"a{at}: {self.type(it)}" for at, (_, it) in enumerate(function["sig"]["inputs"])]
        types = (it["name"] for it in function["generics"]["params"] if is_declared(it) and "lifetime" not in it["kind"])
        call = f"{name}::<{', '.join(types)}>({', '.join(f'a{at}' for at in range(len(inputs)))})"
        if self.is_sent:
            return self.function([function["generics"]], inputs, f"let _: &(dyn Send + '_) = &{call};")
        call += ".await" if function["header"]["is_async"] else ""
        call = f"unsafe {{ {call} }}" if function["header"]["is_unsafe"] else call
        output = function["sig"]["output"] or {"tuple": []}
        # Through a pointer, nothing is coerced.
        result = f"*const {self.type(output, opaque=True)}"
        if "impl_trait" in output:
            traits = (it["trait_bound"]["trait"] for it in output["impl_trait"] if "trait_bound" in it)
            objects = [self.named(it, opaque=True) for it in traits if it["path"].rpartition("::")[2] in OBJECTS]
            result = f"&(dyn {objects[0]})" if objects else "_"
        return self.function([function["generics"]], inputs, f"let result = {call}; let _: {result} = &result;")

    def function(self, generics: list[Json], inputs: list[str], body: str, name: str = "f", further: str = "") -> str:
        names, bounds = [], [further] if further else []
        if self.trait:
            names.append("Own")
            bounds.append(f"Own: {self.named(self.trait)}")
        for each in self.generics + generics:
            for parameter in filter(is_declared, each["params"]):
                word, (kind, content) = parameter["name"], inner(parameter["kind"])
                names.append(f"const {word}: {self.type(content['type'])}" if kind == "const" else word)
                bounds += [f"{word}: {self.bounds(content['bounds'])}"] if kind == "type" else []
            for it in (it["bound_predicate"] for it in each["where_predicates"] if "bound_predicate" in it):
                bounds.append(f"{binder(it)}{self.type(it['type'])}: {self.bounds(it['bounds'])}")
        names.sort(key=lambda it: not it.startswith("'"))
        return f"async fn {name}<{', '.join(names)}>({', '.join(inputs)}) where {', '.join(bounds)} {{ {body} }}"

    def bounds(self, bounds: list[Json]) -> str:
        words = []
        for kind, it in map(inner, bounds):
            if kind == "trait_bound":
                words.append(("?" if it["modifier"] == "maybe" else binder(it)) + self.named(it["trait"]))
            elif kind == "outlives":
                words.append(it)
        return " + ".join([*words, "Send", "Sync"] if self.is_sent else words)

    def named(self, path: Json, opaque: bool = False) -> str:
        known = self.crate["paths"][str(path["id"])]
        return self.release.public_path(known["path"]) + self.arguments(path["args"], opaque)

    def arguments(self, arguments: Json | None, opaque: bool = False) -> str:
        kind, it = inner(arguments or "none")
        if kind == "parenthesized":
            output = self.type(it["output"] or {"tuple": []}, opaque)
            return f"({', '.join(map(self.type, it['inputs']))}) -> {output}"
        if kind == "none":
            return ""
        words = [
            self.type(value, opaque) if sort == "type" else value["expr"] if sort == "const" else value
            for sort, value in map(inner, it["args"])
        ]
        for each in it["constraints"]:
            sort, value = inner(each["binding"])
            bound = f"= {self.type(value['type'], opaque)}" if sort == "equality" else f": {self.bounds(value)}"
            words.append(f"{each['name']} {bound}")
        return f"<{', '.join(words)}>"

    def type(self, value: Json | None, opaque: bool = False) -> str:
        """Returns a type as source. With `opaque`, an `impl Trait` is left to inference."""
        assert value is not None
        kind, it = inner(value)
        match kind:
            case "resolved_path":
                return self.named(it, opaque)
            case "generic" if it == "Self":
                return self.type(self.own)
            case "generic" | "primitive":
                return "!" if it == "never" else str(it)
            case "tuple":
                return f"({''.join(f'{self.type(each, opaque)},' for each in it)})"
            case "slice":
                return f"[{self.type(it, opaque)}]"
            case "array":
                return f"[{self.type(it['type'], opaque)}; {it['len']}]"
            case "borrowed_ref":
                return f"&{it['lifetime'] or ''} {'mut ' * it['is_mutable']}{self.type(it['type'], opaque)}"
            case "raw_pointer":
                return f"*{'mut' if it['is_mutable'] else 'const'} {self.type(it['type'], opaque)}"
            case "impl_trait":
                return "_" if opaque else f"(impl {self.bounds(it)})"
            case "dyn_trait":
                traits = [binder(each) + self.named(each["trait"]) for each in it["traits"]]
                return f"(dyn {' + '.join([*traits, *filter(None, [it['lifetime']])])})"
            case "function_pointer":
                inputs = ", ".join(self.type(each) for _, each in it["sig"]["inputs"])
                return f"{binder(it)}fn({inputs}) -> {self.type(it['sig']['output'] or {'tuple': []})}"
            case "qualified_path":
                owner = self.type(it["self_type"])
                owner = f"<{owner} as {self.named(it['trait'])}>" if it["trait"]["path"] else owner
                return f"{owner}::{it['name']}{self.arguments(it['args'])}"
        raise NotImplementedError(value)


def is_declared(parameter: Json) -> bool:
    """Returns false for the parameter that an `impl Trait` among the inputs stands for."""
    return not parameter["kind"].get("type", {}).get("is_synthetic")


def binder(holder: Json) -> str:
    names = [it["name"] for it in holder["generic_params"]]
    return f"for<{', '.join(names)}> " if names else ""


def applied(item: Json, generics: Json) -> Json:
    """Returns a type or a trait with its own parameters as arguments."""
    arguments = [
        {"lifetime": it["name"]} if "lifetime" in it["kind"] else {"type": {"generic": it["name"]}}
        for it in generics["params"]
    ]
    return {"resolved_path": {"id": item["id"], "args": {"angle_bracketed": {"args": arguments, "constraints": []}}}}


def fields(scope: Scope, shape: Json | str) -> Iterator[tuple[Scope, Json]]:
    """Yields the public fields of a struct or a variant."""
    _, content = inner(shape)
    numbers = content["fields"] if isinstance(content, dict) else content or []
    yield from ((scope, it) for it in map(scope.get, filter(None, numbers)) if is_public(it))


def is_written(scope: Scope, item: Json) -> bool:
    """Returns true for an implementation of a public trait for a public type that does not follow from others."""
    block = item["inner"]["impl"]
    if block["is_synthetic"] or block["blanket_impl"] or not is_public(item):
        return False
    if block["trait"]["path"].rpartition("::")[2] in UNSTABLE:
        return False
    try:
        scope.implementation(block)
    except PrivateError:
        return False
    return True


def members(scope: Scope, path: str, item: Json) -> Iterator[tuple[Scope, Json]]:
    """Yields what has a type of its own in an item: itself, or its fields, functions and constants."""
    kind, content = inner(item["inner"])
    scope = replace(scope, path=path)
    if kind in ("function", "constant", "static", "type_alias"):
        yield scope, item
    elif kind == "trait":
        trait = applied(item, content["generics"])["resolved_path"]
        within = replace(scope, generics=[content["generics"]], own={"generic": "Own"}, trait=trait)
        typed = (it for it in map(scope.get, content["items"]) if "assoc_type" not in it["inner"])
        yield from ((within, it) for it in typed if is_public(it))
    elif kind in ("struct", "enum"):
        within = replace(scope, generics=[content["generics"]], own=applied(item, content["generics"]))
        yield from fields(within, content.get("kind", "unit"))
        for variant in filter(is_public, map(scope.get, content.get("variants", []))):
            yield from fields(replace(within, path=f"{path}::{variant['name']}"), variant["inner"]["variant"]["kind"])
        for whole in map(scope.get, content["impls"]):
            block = whole["inner"]["impl"]
            within = replace(scope, generics=[block["generics"]], own=block["for"])
            if block["trait"] is None:
                yield from ((within, it) for it in map(scope.get, block["items"]) if is_public(it))
            elif is_written(within, whole):
                yield within, whole
