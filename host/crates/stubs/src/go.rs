//! Generates Go clients, formatted as gofmt would format them.

mod native;
mod nulls;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use crate::model::{Field, Method, Model, Record, Shape, Topic};
use crate::names::{Scope, pascal, snake};
use crate::text::{joined, one_line, quoted};

/// Reserved package names: Go keywords, `init`, and the name of the client library.
const PACKAGES: &str = "break case chan const continue coracle default defer else fallthrough for func go goto if \
    import init interface map package range return select struct switch type var";

/// The names that every generated file declares. Schema types that resemble `TupleN` are also renamed, with a prefix.
const TYPES: &str = "AnyEvent Connect Event Events JSONMap List Map MapOf New OtherEvent Watcher";
const TUPLE: &str = "Tuple";

const IMPORTS: &str = "bytes context encoding/base64 encoding/json fmt math slices strings time";

/// Reserved method names: the client's own methods, and those for which `go vet` requires specific signatures.
const MEMBERS: &str = "Close Watch Format GobDecode GobEncode MarshalJSON MarshalXML ReadByte ReadFrom ReadRune \
    Scan Seek UnmarshalJSON UnmarshalXML UnreadByte UnreadRune WriteByte WriteTo";

/// No type is padded beyond this, so that one long type does not make every line long.
const MAX_COLUMN: usize = 200;

struct Writer<'a> {
    model: &'a Model,
    class: String,
    enums: Vec<String>,
    /// Whether the file needs to import `math/big`.
    has_big: Cell<bool>,
    /// The type name of each record, or `None` if its field names are invalid in struct tags and it becomes a map.
    records: Vec<Option<String>>,
    /// The converter expression of each record, or `None` if it needs no conversion.
    forms: Vec<Option<String>>,
    /// The lengths of the tuples that were used.
    tuples: RefCell<BTreeSet<usize>>,
}

pub(crate) fn write(model: &Model, package: Option<&str>) -> String {
    let preferred = package.map_or_else(|| snake(model.short_name()).replace('_', ""), snake);
    let mut packages = Scope::new(PACKAGES);
    if package.is_none() {
        packages.take("main");
    }
    let package = packages.take(&preferred);
    let mut file = Scope::new(TYPES);
    let class = file.take(&type_name(model.short_name()));
    let names = file.take_all(model.records.iter().map(|record| type_name(&record.name)));
    let records = model.records.iter().zip(names);
    let mut writer = Writer {
        records: records
            .map(|(record, name)| has_valid_tag_names(record).then_some(name))
            .collect(),
        model,
        class,
        enums: file.take_all(
            model
                .enums
                .iter()
                .map(|definition| type_name(&definition.name)),
        ),
        has_big: Cell::default(),
        forms: Vec::new(),
        tuples: RefCell::default(),
    };
    for record in &model.records {
        let form = writer.record_form(&record.fields);
        writer.forms.push(form);
    }
    let head = include_str!("go/head.txt").replace("$class", &writer.class);
    let mut parts = vec![head.replace("$fsm", &quoted(&model.fsm))];
    for (record, name) in model.records.iter().zip(&writer.records) {
        parts.extend(name.as_ref().map(|name| writer.record(name, record)));
    }
    let mut members = Scope::new(MEMBERS);
    let names = members.take_all(model.methods.iter().map(|method| pascal(&method.name)));
    for (method, name) in model.methods.iter().zip(&names) {
        let arguments = match method.params.as_deref() {
            None => Some("map[string]any".into()),
            Some([]) => None,
            Some(params) => {
                let name = file.take(&type_name(&format!("{name}Args")));
                parts.push(writer.structure(&name, params, ""));
                Some(name)
            }
        };
        parts.push(writer.method(method, name, arguments.as_deref(), false));
        if method.is_query {
            let name = members.take(&format!("{name}At"));
            parts.push(writer.method(method, &name, arguments.as_deref(), true));
        }
    }
    let watches = members.take_all(
        model
            .topics
            .keys()
            .map(|topic| pascal(&format!("watch {topic}"))),
    );
    for ((topic, declared), name) in model.topics.iter().zip(&watches) {
        let by_prefix = members.take(&format!("{name}Prefix"));
        parts.push(writer.watches([name, &by_prefix], topic, declared));
    }
    let topics = joined(
        model.narrowest_first().map(|(topic, _)| quoted(topic)),
        ", ",
    );
    parts.push(include_str!("go/tail.txt").replace("$topics", &topics));
    parts.push(include_str!("go/replies.txt").replace("$types", &quoted(&model.replies.json())));
    parts.extend(writer.declarations(&mut file));
    if writer.has_tracked_record() {
        parts.push(include_str!("go/nulls.txt").into());
    }
    parts.extend(writer.tuples.take().into_iter().map(tuple));
    format!(
        "// {}\n\npackage {package}\n\n{}\n{}",
        model.origin("go"),
        writer.imports(),
        parts.join("\n")
    )
}

fn type_name(text: &str) -> String {
    let name = pascal(text);
    let rest = name.strip_prefix(TUPLE);
    match rest.is_some_and(|rest| rest.starts_with(|character: char| character.is_ascii_digit())) {
        true => format!("X{name}"),
        false => name,
    }
}

fn has_valid_tag_names(record: &Record) -> bool {
    let is_plain =
        |character: char| character.is_ascii_alphanumeric() || "_-.$@:/".contains(character);
    let fits =
        |field: &Field| !["", "-"].contains(&&*field.name) && field.name.chars().all(is_plain);
    record.fields.iter().all(fits)
}

impl Writer<'_> {
    fn has_tracked_record(&self) -> bool {
        self.model.records.iter().any(nulls::is_ambiguous)
    }

    fn imports(&self) -> String {
        let mut all = BTreeSet::from_iter(IMPORTS.split(' '));
        all.extend(self.has_big.get().then_some("math/big"));
        let all = joined(all.into_iter().map(|path| format!("\t\"{path}\"\n")), "");
        format!("import (\n{all}\n\tcoracle \"coracle.dev/client\"\n)\n")
    }

    /// Returns the Go type of a shape. If `sent` is set, uses collection types that encode nil as empty instead of
    /// null.
    fn annotation(&self, shape: &Shape, sent: bool) -> String {
        let inner = |part| self.annotation(part, sent);
        match shape {
            Shape::Any | Shape::Null => "any".into(),
            Shape::Boolean => "bool".into(),
            Shape::Integer { unsigned: true, .. } => "uint64".into(),
            Shape::Integer { .. } | Shape::Integers(_) => "int64".into(),
            Shape::Number => "float64".into(),
            Shape::Text | Shape::Strings(_) => "string".into(),
            Shape::Enum(at) => self.enums[*at].clone(),
            Shape::Native(format) => self.native(*format).into(),
            Shape::Keyed(key, value) if !self.is_comparable(key) => {
                self.annotation(&Shape::Map(value.clone()), sent)
            }
            Shape::Keyed(key, value)
                if matches!(**key, Shape::Boolean | Shape::Number | Shape::Tuple(_)) =>
            {
                format!("JSONMap[{}, {}]", inner(key), inner(value))
            }
            Shape::Keyed(key, value) if sent => format!("MapOf[{}, {}]", inner(key), inner(value)),
            Shape::Keyed(key, value) => format!("map[{}]{}", inner(key), inner(value)),
            Shape::List(item) | Shape::Set(item) if sent => format!("List[{}]", inner(item)),
            Shape::List(item) | Shape::Set(item) => format!("[]{}", inner(item)),
            Shape::Map(value) if sent => format!("Map[{}]", inner(value)),
            Shape::Map(value) => format!("map[string]{}", inner(value)),
            Shape::Tuple(items) => {
                self.tuples.borrow_mut().insert(items.len());
                format!(
                    "{TUPLE}{}[{}]",
                    items.len(),
                    joined(items.iter().map(inner), ", ")
                )
            }
            Shape::Record(at) => self.records[*at]
                .clone()
                .unwrap_or_else(|| "Map[any]".into()),
            Shape::Union(_) => match shape.nullable() {
                Some(value) => format!("*{}", inner(value).trim_start_matches('*')),
                None => "any".into(),
            },
        }
    }

    /// Generates a record's struct. A blank field forbids unkeyed literals, which could mix up the fields.
    fn record(&self, name: &str, record: &Record) -> String {
        let structure = match nulls::is_ambiguous(record) {
            true => {
                let structure = self.structure(name, &record.fields, nulls::METHODS);
                nulls::tracked(&structure, name, record)
            }
            false => self.structure(name, &record.fields, ""),
        };
        structure.replacen('\n', "\n\t_ struct{}\n\n", 1)
    }

    /// Wraps the pointer `target`, so that decoding checks and converts the JSON.
    fn target(&self, target: &str, shape: &Shape, check: Option<usize>) -> String {
        let form = self.form(shape);
        let target = form.map_or_else(
            || target.into(),
            |form| format!("&converted{{{target}, {form}}}"),
        );
        match check {
            Some(at) => format!("&checkedReply{{{target}, replyTypes[{at}]}}"),
            None => target,
        }
    }

    fn structure(&self, name: &str, fields: &[Field], reserved: &str) -> String {
        let names = Scope::new(reserved).take_all(fields.iter().map(|field| pascal(&field.name)));
        let row = |(field, name): (&Field, String)| {
            let mut annotation = self.annotation(&field.shape, true);
            if field.optional && annotation != "any" && !annotation.starts_with('*') {
                annotation.insert(0, '*');
            }
            let option = if field.optional { ",omitempty" } else { "" };
            (
                name,
                annotation,
                format!("`json:\"{}{option}\"`", field.name),
            )
        };
        let rows: Vec<_> = fields.iter().zip(names).map(row).collect();
        let names = rows.iter().map(|row| row.0.len()).max().unwrap_or(0);
        let types = rows
            .iter()
            .map(|row| row.1.len())
            .max()
            .unwrap_or(0)
            .min(MAX_COLUMN);
        let line = |(name, annotation, tag)| format!("\t{name:names$} {annotation:types$} {tag}\n");
        format!(
            "type {name} struct {{\n{}}}\n",
            joined(rows.into_iter().map(line), "")
        )
    }

    fn method(
        &self,
        method: &Method,
        name: &str,
        arguments: Option<&str>,
        with_index: bool,
    ) -> String {
        let (declared, sent) = match (arguments, &method.params) {
            (None, _) => (String::new(), "struct{}{}"),
            (Some(name), None) => (format!("args {name}, "), "Map[any](args)"),
            (Some(name), _) if method.floats.is_empty() => (format!("args {name}, "), "args"),
            (Some(name), _) => (format!("args {name}, "), "coracle.ExactFloats(args)"),
        };
        let (kind, call) = if method.is_query {
            ("query", "Query")
        } else {
            ("command", "Command")
        };
        let (wire, value) = (quoted(&method.name), self.annotation(&method.result, false));
        let params = method.params.as_deref().unwrap_or_default();
        let sent = self.record_form(params).map_or_else(
            || sent.into(),
            |form| format!("converted{{{sent}, {form}}}"),
        );
        let target = self.target("&result", &method.result, method.check);
        let call = |result: &str| format!("f.fsm.{call}(ctx, {wire}, {sent}, {result}, opts...)");
        let doc = match with_index {
            true => format!(
                "{name} runs the query and also returns the log index from which a watch can continue."
            ),
            false => format!("{name} calls the {kind} {wire}. {}", method.doc),
        };
        let (results, body) = match &method.result {
            _ if with_index => (
                format!("result {value}, index uint64, err error"),
                format!(
                    "index, err = {}\n\treturn result, index, err",
                    call(&target)
                ),
            ),
            Shape::Null => (
                "err error".into(),
                format!("_, err = {}\n\treturn err", call("new(any)")),
            ),
            _ => (
                format!("result {value}, err error"),
                format!("_, err = {}\n\treturn result, err", call(&target)),
            ),
        };
        format!(
            "// {}\nfunc (f *{}) {name}(ctx context.Context, {declared}opts ...coracle.Option) ({results}) {{\n\t{body}\n}}\n",
            doc.trim_end(),
            self.class,
        )
    }

    /// Generates the two watch methods of a topic: for one topic, and for a prefix.
    fn watches(&self, [name, by_prefix]: [&str; 2], topic: &str, declared: &Topic) -> String {
        let (topic, data) = (quoted(topic), self.annotation(&declared.shape, false));
        let (shown, class) = (one_line(&topic), &self.class);
        let method = |name: &str, doc: &str, selected: &str, id: &str| {
            format!(
                "// {name} streams the events {doc} {shown} + rest. It sets from.Topics and from.Prefixes.\n\
                 func (f *{class}) {name}(ctx context.Context, rest string, from coracle.WatchOptions) (*Watcher[{data}], error) {{\n\
                 \t{selected} = []string{{{topic} + rest}}, nil\n\
                 \treturn watch[{data}](ctx, f.fsm, {topic}, {id}, from)\n}}\n"
            )
        };
        method(name, "on the topic", "from.Topics, from.Prefixes", "rest")
            + "\n"
            + &method(
                by_prefix,
                "whose topics start with",
                "from.Prefixes, from.Topics",
                "\"\"",
            )
    }
}

/// Generates a generic struct that is encoded as a JSON list of `length` items.
fn tuple(length: usize) -> String {
    let each = |item: &dyn Fn(usize) -> String, by| joined((0..length).map(item), by);
    let width = (length - 1).to_string().len();
    let name = format!("{TUPLE}{length}");
    let types = each(&|at| format!("T{at}"), ", ");
    format!(
        "// {name} is a list of fixed length.\ntype {name}[{types} any] struct {{\n{}}}\n\n\
         func (t {name}[{types}]) MarshalJSON() ([]byte, error) {{\n\treturn coracle.Marshal([]any{{{}}})\n}}\n\n\
         func (t *{name}[{types}]) UnmarshalJSON(data []byte) error {{\n\treturn coracle.Unmarshal(data, &[]any{{{}}})\n}}\n",
        each(&|at| format!("\tV{at:<width$} T{at}\n"), ""),
        each(&|at| format!("t.V{at}"), ", "),
        each(&|at| format!("&t.V{at}"), ", "),
    )
}
