//! Generates TypeScript clients. Arguments are passed as one object, so parameter names cannot collide with other
//! names.

mod exact;
mod native;

use crate::floats::Floats;
use crate::model::{Field, Method, Model, Shape};
use crate::names::{Scope, camel, pascal};
use crate::text::{joined, script_quoted as quoted};

/// The type names that the generated file uses, or that are not valid class names.
const TYPES: &str = "AnyEvent Array AsyncGenerator AsyncIterable BigInt CommandOptions Date Event Extract JSON Map Math \
    Milliseconds NonNullable Number Object Omit Parameters Promise PromiseLike QueryOptions Set String Symbol \
    Uint8Array WatchOptions";

/// Reserved method names: the client's own methods, and those that JavaScript calls implicitly.
const MEMBERS: &str = "close constructor hasOwnProperty isPrototypeOf propertyIsEnumerable then toJSON \
    toLocaleString toString valueOf watch";

struct Writer<'a> {
    model: &'a Model,
    records: Vec<String>,
    /// The type name of each enum, or `None` for an untitled enum, which is inlined as a union of literals.
    enums: Vec<Option<String>>,
}

pub(crate) fn write(model: &Model) -> String {
    let mut file = Scope::new(TYPES);
    let class = file.take(&pascal(model.short_name()));
    let writer = Writer {
        model,
        records: file.take_all(model.records.iter().map(|record| record.name.clone())),
        enums: model
            .enums
            .iter()
            .map(|definition| definition.has_title.then(|| file.take(&definition.name)))
            .collect(),
    };
    let head = include_str!("typescript/head.txt");
    let mut parts = vec![format!("// {}\n{head}", model.origin("typescript"))];
    parts.extend(writer.enums());
    for (record, name) in model.records.iter().zip(&writer.records) {
        let fields = record.fields.iter();
        let fields = joined(
            fields.map(|field| format!("  {};\n", writer.field(field))),
            "",
        );
        parts.push(format!("export interface {name} {{\n{fields}}}\n"));
    }
    if model.methods.iter().any(|method| !method.floats.is_empty()) {
        parts.push(include_str!("typescript/floats.txt").into());
    }
    if !model.replies.is_empty() {
        parts.push(
            include_str!("typescript/replies.txt")
                .replace("$types", &quoted(&model.replies.json())),
        );
    }
    parts.extend(writer.declarations());
    let own = include_str!("typescript/class.txt");
    parts.push(
        own.replace("$class", &class)
            .replace("$fsm", &quoted(&model.fsm)),
    );
    if !model.topics.is_empty() {
        parts.push(include_str!("typescript/topics.txt").into());
    }
    let has_no_params = |method: &Method| method.params.as_ref().is_some_and(Vec::is_empty);
    if model.methods.iter().any(has_no_params) {
        parts.push(include_str!("typescript/no_arguments.txt").into());
    }
    let mut members = Scope::new(MEMBERS);
    let names = members.take_all(model.methods.iter().map(|method| camel(&method.name)));
    for (method, name) in model.methods.iter().zip(&names) {
        parts.push(writer.method(method, name, false));
        if method.is_query {
            parts.push(writer.method(method, &members.take(&format!("{name}At")), true));
        }
    }
    let names = members.take_all(
        model
            .topics
            .keys()
            .map(|topic| camel(&format!("watch {topic}"))),
    );
    for ((topic, declared), name) in model.topics.iter().zip(names) {
        let (topic, data) = (quoted(topic), writer.annotation(&declared.shape));
        let by_prefix = members.take(&format!("{name}Prefix"));
        for (name, doc, option) in [
            (name, "on the topic", "topics"),
            (by_prefix, "whose topics start with", "prefixes"),
        ] {
            parts.push(format!(
                "{}  {name}(...given: [rest?: string, options?: _Position]): _StartingWatch<Event<{data}>> {{\n    \
                 return this.#topicEvents({topic}, \"{option}\", given);\n  }}\n",
                comment(&format!("Streams the events {doc} {topic} + `rest`.")),
            ));
        }
    }
    parts.join("\n") + "}\n"
}

impl Writer<'_> {
    fn annotation(&self, shape: &Shape) -> String {
        let all = |all: &[Shape], by| joined(all.iter().map(|part| self.annotation(part)), by);
        match shape {
            Shape::Any => "unknown".into(),
            Shape::Null => "null".into(),
            Shape::Boolean => "boolean".into(),
            _ if self.is_wide(shape) => "number | bigint".into(),
            Shape::Integer { .. } | Shape::Number => "number".into(),
            Shape::Text => "string".into(),
            Shape::Strings(all) => joined(all.iter().map(|word| quoted(word)), " | "),
            Shape::Integers(all) => joined(all.iter().map(i64::to_string), " | "),
            Shape::Set(item) => format!("Set<{}>", self.annotation(item)),
            Shape::List(item) if self.is_wide(item) => format!("({})[]", self.annotation(item)),
            Shape::List(item) => match **item {
                Shape::Strings(_) | Shape::Integers(_) | Shape::Enum(_) | Shape::Union(_) => {
                    format!("({})[]", self.annotation(item))
                }
                _ => format!("{}[]", self.annotation(item)),
            },
            Shape::Enum(at) => self.enums[*at]
                .clone()
                .unwrap_or_else(|| self.annotation(&self.model.enums[*at].plain)),
            Shape::Native(format) => native::annotation(*format).into(),
            Shape::Keyed(key, value) if self.is_map_key(key) => {
                format!("Map<{}, {}>", self.annotation(key), self.annotation(value))
            }
            Shape::Map(value) | Shape::Keyed(_, value) => {
                format!("{{ [key: string]: {} }}", self.annotation(value))
            }
            Shape::Tuple(items) => format!("[{}]", all(items, ", ")),
            Shape::Record(at) => self.records[*at].clone(),
            Shape::Union(_) if shape.is_ambiguous() && self.has_native_form(shape) => {
                "unknown".into()
            }
            Shape::Union(each) => all(each, " | "),
        }
    }

    /// Returns the expression that checks the result or event `value` against its type, and converts it.
    fn read_reply(&self, shape: &Shape, check: Option<usize>, value: &str) -> String {
        let value = check.map_or_else(|| value.into(), |at| format!("_checked({at}, {value})"));
        match self.form(shape) {
            Some(form) => format!("{form}.read({value})"),
            None => value,
        }
    }

    fn field(&self, field: &Field) -> String {
        let is_word = field
            .name
            .starts_with(|character: char| character.is_ascii_alphabetic())
            && field
                .name
                .chars()
                .all(|character| character.is_ascii_alphanumeric() || character == '_');
        let name = if is_word {
            field.name.clone()
        } else {
            quoted(&field.name)
        };
        let mark = if field.optional { "?" } else { "" };
        format!("{name}{mark}: {}", self.annotation(&field.shape))
    }

    fn method(&self, method: &Method, name: &str, with_index: bool) -> String {
        let (declared, arguments) = match method.params.as_deref() {
            None => ("args: { [name: string]: unknown } = {}, ".into(), "args"),
            Some([]) => (String::new(), "this.#noArguments(arguments[1])"),
            Some(params) => {
                let fields = joined(params.iter().map(|param| self.field(param)), "; ");
                let default = if params.iter().all(|param| param.optional) {
                    " = {}"
                } else {
                    ""
                };
                (format!("args: {{ {fields} }}{default}, "), "args")
            }
        };
        let params = method.params.as_deref().unwrap_or_default();
        let mut arguments = self
            .record_form(params)
            .map_or_else(|| arguments.into(), |form| format!("{form}.write(args)"));
        if !method.floats.is_empty() {
            arguments = format!(
                "_exactFloats({arguments}, {})",
                float_places(&method.floats)
            );
        }
        let (kind, options) = match method.is_query {
            true => ("query", "QueryOptions"),
            false => ("command", "CommandOptions"),
        };
        let (wire, value) = (quoted(&method.name), self.annotation(&method.result));
        let (call, result, doc) = match with_index {
            true => (
                "queryAt",
                format!("{{ value: {value}; index: number }}"),
                "Runs the query and also returns the log index from which a watch can continue."
                    .into(),
            ),
            false => (kind, value, format!("The {kind} {wire}. {}", method.doc)),
        };
        let call = format!("await this.#fsm().{call}({wire}, {arguments}, options)");
        let body = match with_index {
            true => format!(
                "const {{ value, index }}: {{ value: any; index: number }} = {call};\n    \
                 return {{ value: {}, index }};",
                self.read_reply(&method.result, method.check, "value"),
            ),
            false => format!(
                "return {};",
                self.read_reply(&method.result, method.check, &call)
            ),
        };
        format!(
            "{}  async {name}({declared}options?: {options}): Promise<{result}> {{\n    {body}\n  }}\n",
            comment(&doc),
        )
    }
}

/// Generates a literal of the type `_Floats` in `floats.txt`.
fn float_places(floats: &Floats) -> String {
    let others = floats.others.as_deref().filter(|others| !others.is_empty());
    let mut members = Vec::from_iter(floats.is_float().then(|| "float: true".to_owned()));
    for (name, part) in &floats.named {
        if others.is_some() || !part.is_empty() {
            let name = quoted(&format!(".{name}"));
            members.push(format!("{name}: {}", float_places(part)));
        }
    }
    members.extend(others.map(|others| format!("others: {}", float_places(others))));
    format!("{{ {} }}", members.join(", "))
}

/// Formats a JSDoc comment. `@` is escaped because tags such as `@deprecated` take effect anywhere in a comment.
fn comment(line: &str) -> String {
    format!(
        "  /** {} */\n",
        line.trim_end().replace("*/", "*\\/").replace('@', "\\@")
    )
}
