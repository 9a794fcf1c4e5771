//! Generates Python clients, with dataclasses, a synchronous class and an asyncio class.

mod native;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::model::{Field, Method, Model, Record, Shape};
use crate::names::{Scope, pascal, snake};
use crate::text::{joined, quoted};

/// Python keywords and the names that the generated file uses. Its other names start with `_`, so they cannot collide.
const RESERVED: &str = "False None True and as assert async await break class continue def del elif else except \
    finally for from global if import in is lambda nonlocal not or pass raise return try while with yield self \
    Any AnyEvent ArithmeticError AsyncEvents AsyncWatch Callable EllipsisType Event Events Generic Literal LookupError \
    NamedTuple OSError OtherEvent Result TypeError TypeVar ValueError Watch \
    builtins coracle_client dataclass object tuple";

/// The built-in types that a method, field or parameter may shadow.
const BUILTINS: [&str; 8] = [
    "bool", "bytes", "dict", "float", "int", "list", "set", "str",
];

/// The methods that every generated class has.
const MEMBERS: &str = "close watch";

const QUERY_OPTIONS: [&str; 2] = ["consistency", "min_index"];

/// Returns the name of the call option that gives way if a parameter has the same name. The parameter keeps its name,
/// because existing programs already pass it.
fn renamable_option(method: &Method) -> &'static str {
    if method.is_query {
        "wait"
    } else {
        "idempotency_key"
    }
}

/// Whether `None` could mean either null or an omitted field.
fn is_optional_and_nullable(field: &Field) -> bool {
    field.optional && field.shape.allows_null()
}

/// Returns a dictionary literal that maps the JSON names of such fields to their attributes, if the record has any.
fn nullable_fields(record: &Record, names: &[String]) -> Option<String> {
    let fields = record.fields.iter().zip(names);
    let entries = fields
        .filter(|(field, _)| is_optional_and_nullable(field))
        .map(|(field, name)| format!("{}: {}", quoted(&field.name), quoted(name)));
    let entries = joined(entries, ", ");
    (!entries.is_empty()).then(|| format!("{{{entries}}}"))
}

struct Writer<'a> {
    model: &'a Model,
    records: Vec<String>,
    /// The class name of each enum, or `None` for an untitled enum, which becomes a `Literal`.
    enums: Vec<Option<String>>,
    shadowed: BTreeSet<String>,
}

/// The syntax that differs between the synchronous class and the asyncio class.
struct CallStyle {
    prefix: &'static str,
    def: &'static str,
    wait: &'static str,
    class: &'static str,
}

const CALL_STYLES: [CallStyle; 2] = [
    CallStyle {
        prefix: "",
        def: "def",
        wait: "",
        class: include_str!("python/class.txt"),
    },
    CallStyle {
        prefix: "Async",
        def: "async def",
        wait: "await ",
        class: include_str!("python/async_class.txt"),
    },
];

pub(crate) fn write(model: &Model) -> String {
    let mut file = Scope::new(RESERVED);
    let class = pascal(model.short_name());
    let classes = CALL_STYLES.map(|style| file.take(&format!("{}{class}", style.prefix)));
    let fields = model.records.iter().flat_map(|record| &record.fields);
    let params = model
        .methods
        .iter()
        .flat_map(|method| method.params.iter().flatten());
    let members = fields.chain(params).map(|field| &field.name);
    let members = members.chain(model.methods.iter().map(|method| &method.name));
    let writer = Writer {
        model,
        records: file.take_all(model.records.iter().map(|record| record.name.clone())),
        enums: model
            .enums
            .iter()
            .map(|definition| definition.has_title.then(|| file.take(&definition.name)))
            .collect(),
        shadowed: members.map(|name| snake(name)).collect(),
    };
    let topics = joined(
        model.narrowest_first().map(|(topic, _)| quoted(topic)),
        ", ",
    );
    let events = writer.events(&mut file);
    let mut parts = vec![format!(
        "# {}\n{}{}\n# Each topic comes before the topics that cover it.\n_TOPICS: list[str] = [{topics}]\n\
         _TYPES: list[Any] = _loads({})\n",
        model.origin("python"),
        renamed_methods(model, &file),
        include_str!("python/head.txt"),
        quoted(&model.replies.json()),
    )];
    let mut fields = model.records.iter().flat_map(|record| &record.fields);
    if fields.any(is_optional_and_nullable) {
        parts.push(include_str!("python/nulls.txt").to_owned());
    }
    parts.extend(writer.enums());
    let records = model.records.iter().zip(&writer.records);
    parts.extend(records.map(|(record, name)| writer.record(record, name, &file)));
    let classes = classes.iter().zip(&CALL_STYLES);
    parts.extend(classes.map(|(name, style)| writer.class(name, style, &file)));
    parts.extend([include_str!("python/tail.txt").to_owned(), events]);
    let helpers = [
        include_str!("python/native.txt"),
        include_str!("python/exact.txt"),
        include_str!("python/replies.txt"),
    ];
    parts.extend(helpers.map(str::to_owned));
    parts.join("\n\n")
}

/// Returns a comment line for each method that cannot keep its name. Calling `close`, for example, would only close the
/// client.
fn renamed_methods(model: &Model, file: &Scope<'_>) -> String {
    let preferred_names = model.methods.iter().map(|method| snake(&method.name));
    let names = file.inner(MEMBERS).take_all(preferred_names);
    let methods = model.methods.iter().zip(&names);
    let notes = methods
        .filter(|(method, name)| method.name != **name)
        .map(|(method, name)| {
            let original = quoted(&method.name);
            format!("# The method {original} is named {name} here, because its own name is not available.\n")
        });
    joined(notes, "")
}

impl Writer<'_> {
    fn builtin(&self, name: &str) -> String {
        match BUILTINS.contains(&name) && self.shadowed.contains(name) {
            true => format!("builtins.{name}"),
            false => name.to_owned(),
        }
    }

    fn annotation(&self, shape: &Shape) -> String {
        let all = |all: &[Shape], by| joined(all.iter().map(|part| self.annotation(part)), by);
        match shape {
            Shape::Any => "Any".into(),
            Shape::Null => "None".into(),
            Shape::Boolean => self.builtin("bool"),
            Shape::Integer { .. } => self.builtin("int"),
            Shape::Number => self.builtin("float"),
            Shape::Text => self.builtin("str"),
            Shape::Strings(all) => {
                format!(
                    "Literal[{}]",
                    joined(all.iter().map(|word| quoted(word)), ", ")
                )
            }
            Shape::Integers(all) => {
                format!("Literal[{}]", joined(all.iter().map(i64::to_string), ", "))
            }
            Shape::Enum(at) => self.enums[*at]
                .clone()
                .unwrap_or_else(|| self.annotation(&self.model.enums[*at].plain)),
            Shape::Native(format) => self.builtin(native::annotation(*format)),
            Shape::Keyed(key, value) => {
                format!(
                    "{}[{}, {}]",
                    self.builtin("dict"),
                    self.annotation(key),
                    self.annotation(value)
                )
            }
            Shape::Set(item) if self.is_hashable(item) => {
                format!("{}[{}]", self.builtin("set"), self.annotation(item))
            }
            Shape::List(item) | Shape::Set(item) => {
                format!("{}[{}]", self.builtin("list"), self.annotation(item))
            }
            Shape::Map(value) => {
                let (dict, text) = (self.builtin("dict"), self.builtin("str"));
                format!("{dict}[{text}, {}]", self.annotation(value))
            }
            Shape::Tuple(items) => format!("tuple[{}]", all(items, ", ")),
            Shape::Record(at) => self.records[*at].clone(),
            Shape::Union(_) if shape.is_ambiguous() => "Any".into(),
            Shape::Union(each) => all(each, " | "),
        }
    }

    /// Returns a Python function that converts parsed JSON to the shape, or `None` if no conversion is needed.
    fn reader(&self, shape: &Shape) -> Option<String> {
        match shape {
            Shape::Enum(at) => Some(format!("_member({})", self.enums[*at].as_ref()?)),
            Shape::Native(format) => native::strict_reader(*format),
            Shape::Number => Some("_float".into()),
            Shape::Keyed(key, value) => Some(self.map_reader(key, value)),
            Shape::Set(item) if self.is_hashable(item) => {
                Some(format!("_set({})", self.reader_or_identity(item)))
            }
            Shape::List(item) | Shape::Set(item) => Some(format!("_list({})", self.reader(item)?)),
            Shape::Map(value) => Some(format!("_map({})", self.reader(value)?)),
            Shape::Tuple(items) => {
                let readers = items.iter().map(|item| self.reader_or_identity(item));
                Some(format!("_tuple({})", joined(readers, ", ")))
            }
            Shape::Record(at) => Some(format!("{}._read", self.records[*at])),
            Shape::Union(each) if !shape.is_ambiguous() => match shape.nullable() {
                Some(leaf @ (Shape::Native(_) | Shape::Number)) => self.reader(leaf),
                _ => self.union_reader(each),
            },
            _ => None,
        }
    }

    fn reader_or_identity(&self, shape: &Shape) -> String {
        self.reader(shape).unwrap_or_else(|| "_same".into())
    }

    /// Returns the reader of a union. Records are distinguished by their field names and tag values.
    fn union_reader(&self, each: &[Shape]) -> Option<String> {
        let case = |shape: &Shape| {
            let (rank, test) = match shape {
                Shape::Record(at) => {
                    let discriminators = self.model.discriminators(*at, quoted).into_iter();
                    let discriminators: Vec<_> = discriminators
                        .map(|(name, values)| format!("{name}: {values}"))
                        .collect();
                    let optional = self.model.optional_names(*at, quoted);
                    let test = format!("_has({{{}}}, {optional})", discriminators.join(", "));
                    (discriminators.len(), test)
                }
                Shape::Map(_) | Shape::Keyed(..) => (0, "_has({})".into()),
                _ => (0, "_is_list".into()),
            };
            Some((Reverse(rank), format!("({test}, {})", self.reader(shape)?)))
        };
        // Scalar readers pass other values through unchanged, so they can be chained.
        let (leaves, others): (Vec<_>, Vec<_>) = each
            .iter()
            .partition(|shape| matches!(shape, Shape::Enum(_) | Shape::Native(_) | Shape::Number));
        let mut cases: Vec<_> = others.into_iter().filter_map(case).collect();
        cases.sort();
        let cases = joined(cases.into_iter().map(|(_, case)| case), ", ");
        let mut readers = Vec::from_iter((!cases.is_empty()).then(|| format!("_union({cases})")));
        readers.extend(leaves.into_iter().filter_map(|leaf| match leaf {
            Shape::Native(format) => native::reader(*format).map(str::to_owned),
            Shape::Number if each.iter().any(Shape::overlaps_floats) => None,
            _ => self.reader(leaf),
        }));
        match readers.len() {
            0 | 1 => readers.pop(),
            _ => Some(format!("_in_turn({})", readers.join(", "))),
        }
    }

    fn read(&self, shape: &Shape, value: &str) -> String {
        match self.reader(shape) {
            Some(reader) => format!("{reader}({value})"),
            None => value.to_owned(),
        }
    }

    /// Like [`read`](Self::read) for a whole result or event, which is first checked against its type.
    fn read_reply(&self, shape: &Shape, check: Option<usize>, value: &str) -> String {
        match check {
            Some(at) => self.read(shape, &format!("_checked({at}, {value})")),
            None => self.read(shape, value),
        }
    }

    /// Returns the declaration of a parameter or field, and the dictionary entry that sends it. `...` marks an omitted
    /// value.
    fn declared(&self, field: &Field, name: &str, owner: &str) -> (String, String) {
        let (annotation, key) = (self.annotation(&field.shape), quoted(&field.name));
        let (rest, value) = match (field.optional, field.shape.allows_null()) {
            (false, _) => ("", format!("{owner}{name}")),
            (true, false) => (" | None = None", format!("_given({owner}{name})")),
            // An explicit null may differ from the parameter's default, so `None` cannot mean "omitted".
            (true, true) if owner.is_empty() => (" | EllipsisType = ...", name.to_owned()),
            (true, true) => (
                " = None",
                format!("_unless_omitted(self, {})", quoted(name)),
            ),
        };
        (
            format!("{name}: {annotation}{rest}"),
            format!("{key}: {}", self.encode_field(field, value)),
        )
    }

    fn record(&self, record: &Record, class: &str, file: &Scope<'_>) -> String {
        let preferred_names = record.fields.iter().map(|field| snake(&field.name));
        let names = file.inner("mro staticmethod").take_all(preferred_names);
        let (mut fields, mut read, mut sent) = (String::new(), Vec::new(), Vec::new());
        for (field, name) in record.fields.iter().zip(&names) {
            let (declared, value) = self.declared(field, name, "self.");
            fields += &format!("    {declared}\n");
            sent.push(value);
            let key = quoted(&field.name);
            let value = match self.reader(&field.shape) {
                Some(reader) if self.may_be_unreadable(&field.shape) => {
                    format!("_named({key}, {reader})(data[{key}])")
                }
                _ => self.read(&field.shape, &format!("data[{key}]")),
            };
            read.push(match field.optional {
                true => format!("{name}={value} if {key} in data else None"),
                false => format!("{name}={value}"),
            });
        }
        let (mut decorator, mut base) = ("", "");
        let mut read = format!("{class}({})", read.join(", "));
        if let Some(nullable) = nullable_fields(record, &names) {
            (decorator, base) = ("@_tracks_omitted\n", "(_Tracked)");
            read = format!("_received({read}, data, {nullable})");
        }
        format!(
            "{decorator}@dataclass(frozen=True, kw_only=True)\nclass {class}{base}:\n{fields}\n    \
             @staticmethod\n    def _read(data: Any) -> {class}:\n        return {read}\n\n    \
             def _json(self) -> Any:\n        return _json({{{}}})\n",
            sent.join(", "),
        )
    }

    fn class(&self, class: &str, style: &CallStyle, file: &Scope<'_>) -> String {
        let mut members = file.inner(MEMBERS);
        let methods = &self.model.methods;
        let names = members.take_all(methods.iter().map(|method| snake(&method.name)));
        let class_text = style.class.replace("$str", &self.builtin("str"));
        let class_text = class_text.replace("$int", &self.builtin("int"));
        let class_text = class_text.replace("$float", &self.builtin("float"));
        let class_text = class_text.replace("$class", class);
        let mut parts = vec![class_text.replace("$fsm", &quoted(&self.model.fsm))];
        for (method, name) in methods.iter().zip(&names) {
            parts.push(self.method(method, name, false, style, file));
            if method.is_query {
                let name = members.take(&format!("{name}_at"));
                parts.push(self.method(method, &name, true, style, file));
            }
        }
        let [text, int, float] = ["str", "int", "float"].map(|name| self.builtin(name));
        let topics = &self.model.topics;
        let names = members.take_all(topics.keys().map(|topic| snake(&format!("watch {topic}"))));
        for ((topic, declared), name) in topics.iter().zip(names) {
            let (topic, watch) = (quoted(topic), format!("{}Watch", style.prefix));
            let data = self.annotation(&declared.shape);
            let read = self.read_reply(&declared.shape, declared.check, "_data");
            let by_prefix = members.take(&format!("{name}_prefix"));
            for (name, doc, default, selection, filter) in [
                (
                    name,
                    "on the topic",
                    " | EllipsisType = ...",
                    format!("_topic({topic}, rest)"),
                    ", rest",
                ),
                (
                    by_prefix,
                    "whose topics start with",
                    " = \"\"",
                    format!("prefix={topic} + rest"),
                    "",
                ),
            ] {
                parts.push(format!(
                    "    def {name}(self, rest: {text}{default}, *, after: {text} | None = None, \
                     index: {int} | None = None, patience: {float} = _NO_LIMIT) -> {watch}[{data}]:\n{}        \
                     _events = self._fsm.watch({selection}, after=after, index=index, patience=patience)\n        \
                     return {watch}(_events, {topic}, lambda _data: {read}{filter})\n",
                    docstring(&format!("Streams the events {doc} {topic} + `rest`.")),
                ));
            }
        }
        parts.join("\n")
    }

    /// Returns a method's parameter declarations including `*`, its argument dictionary, and the name of its
    /// [`renamable_option`] option.
    fn parameters(&self, method: &Method, file: &Scope<'_>) -> (Vec<String>, String, String) {
        let Some(params) = &method.params else {
            let any = self.annotation(&Shape::Map(Shape::Any.into()));
            let declared = vec![format!("arguments: {any} | None = None"), "*".into()];
            return (
                declared,
                "arguments or {}".into(),
                renamable_option(method).into(),
            );
        };
        let options = match method.is_query {
            true => QUERY_OPTIONS.join(" "),
            false => "wait".into(),
        };
        let preferred_names = params.iter().map(|param| snake(&param.name));
        let mut scope = file.inner(&options);
        let names = scope.take_all(preferred_names);
        let each = params.iter().zip(&names);
        let (mut declared, sent): (Vec<_>, Vec<_>) = each
            .map(|(param, name)| self.declared(param, name, ""))
            .unzip();
        let required = params.iter().take_while(|param| !param.optional).count();
        declared.insert(required, "*".into());
        (
            declared,
            format!("{{{}}}", sent.join(", ")),
            scope.take(renamable_option(method)),
        )
    }

    fn method(
        &self,
        method: &Method,
        name: &str,
        with_index: bool,
        style: &CallStyle,
        file: &Scope<'_>,
    ) -> String {
        let (mut declared, arguments, option) = self.parameters(method, file);
        let (kind, options) = if method.is_query {
            declared.push("consistency: coracle_client.Consistency = \"linearizable\"".into());
            declared.push(format!("min_index: {} | None = None", self.builtin("int")));
            declared.push(format!("{option}: {} = 0.0", self.builtin("float")));
            (
                "query",
                joined(
                    QUERY_OPTIONS.map(|option| format!("{option}={option}")),
                    ", ",
                ),
            )
        } else {
            declared.push(format!("wait: {} = 0.0", self.builtin("float")));
            declared.push(format!("{option}: {} | None = None", self.builtin("str")));
            ("command", "wait=wait".into())
        };
        let options = format!("{options}, {}={option}", renamable_option(method));
        let CallStyle { def, wait, .. } = style;
        let call = format!("({}, _json({arguments}), {options})", quoted(&method.name));
        let result = self.annotation(&method.result);
        let (result, doc, body) = if with_index {
            let value = self.read_reply(&method.result, method.check, "_at.value");
            (
                format!("Result[{result}]"),
                "Runs the query and also returns the log index from which a watch can continue.",
                format!(
                    "_at = {wait}self._fsm.query_at{call}\n        return Result({value}, _at.index)"
                ),
            )
        } else {
            let call = format!("{wait}self._fsm.{kind}{call}");
            let value = self.read_reply(&method.result, method.check, &call);
            let body = match method.result {
                Shape::Null => value,
                _ => format!("_result: {result} = {value}\n        return _result"),
            };
            (result, method.doc.as_str(), body)
        };
        let (declared, doc) = (declared.join(", "), docstring(doc));
        format!("    {def} {name}(self, {declared}) -> {result}:\n{doc}        {body}\n")
    }
}

fn docstring(line: &str) -> String {
    match line {
        "" => String::new(),
        _ => format!(
            "        \"\"\"{}\"\"\"\n",
            line.replace('\\', "\\\\").replace('"', "\\\"")
        ),
    }
}
