//! Core modules of a generated plugin: functions that call each other by name, through a table that all modules
//! share, and from one instance to the next.

use coracle_fuzz::Tape;

use super::holes::Holes;

/// The number of slots in the shared table.
const SLOTS: usize = 8;

/// A core WebAssembly value type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Core {
    I32,
    I64,
    F32,
    F64,
}

/// The type of a core function.
#[derive(Debug, Clone, Default)]
pub(super) struct Signature {
    pub(super) parameters: Vec<Core>,
    pub(super) results: Vec<Core>,
}

/// A function that others can call.
struct Function {
    name: String,
    signature: Signature,
}

/// Modules, and what a machine needs to call into them.
pub(super) struct Modules {
    pub(super) definitions: String,
    /// Name and type of each function.
    pub(super) functions: Vec<(String, String)>,
    pub(super) calls: String,
}

impl Core {
    pub(super) const ALL: [Self; 4] = [Self::I32, Self::I64, Self::F32, Self::F64];

    fn name(self) -> &'static str {
        match self {
            Self::I32 => "i32",
            Self::I64 => "i64",
            Self::F32 => "f32",
            Self::F64 => "f64",
        }
    }

    pub(super) fn constant(self, value: i32) -> String {
        format!("({}.const {value})", self.name())
    }

    /// Returns an expression that converts an `i64` to this type.
    fn of_i64(self, value: &str) -> String {
        match self {
            Self::I32 => format!("(i32.wrap_i64 {value})"),
            Self::I64 => value.to_owned(),
            Self::F32 => format!("(f32.convert_i64_s {value})"),
            Self::F64 => format!("(f64.reinterpret_i64 {value})"),
        }
    }

    /// Returns the instructions that convert a stack value of this type to `i64`.
    fn to_i64(self) -> &'static str {
        match self {
            Self::I32 => "i64.extend_i32_s",
            Self::I64 => "",
            Self::F32 => "i64.trunc_sat_f32_s",
            Self::F64 => "i64.reinterpret_f64",
        }
    }
}

impl Signature {
    fn drawn(tape: &mut Tape<'_>) -> Self {
        let most = match tape.byte() {
            0..8 => 400,
            _ => 6,
        };
        let mut types = |most| {
            let count = tape.below(most);
            (0..count).map(|_| *tape.pick(&Core::ALL)).collect()
        };
        Self {
            parameters: types(most),
            results: types(4),
        }
    }

    pub(super) fn text(&self) -> String {
        let names = |types: &[Core]| {
            types
                .iter()
                .map(|core_type| core_type.name())
                .collect::<Vec<_>>()
                .join(" ")
        };
        let (parameters, results) = (names(&self.parameters), names(&self.results));
        format!("(param {parameters}) (result {results})")
    }

    /// A call with constants, after which nothing is left on the stack.
    pub(super) fn call(&self, tape: &mut Tape<'_>, name: &str) -> String {
        let arguments: String = self
            .parameters
            .iter()
            .map(|ty| ty.constant(tape.small(2000) as i32))
            .collect();
        format!(
            "{arguments} call ${name} {}\n",
            "drop ".repeat(self.results.len())
        )
    }
}

/// A chain of one to four modules, each of which imports the functions of the one before.
pub(super) fn modules(tape: &mut Tape<'_>, holes: &mut Holes) -> Modules {
    let signatures: Vec<Vec<Signature>> = (0..1 + tape.below(4))
        .map(|_| {
            (0..1 + tape.below(3))
                .map(|_| Signature::drawn(tape))
                .collect()
        })
        .collect();
    let functions: Vec<Vec<Function>> = signatures
        .into_iter()
        .enumerate()
        .map(|(module, signatures)| {
            let named = |(nth, signature)| Function {
                name: format!("f{module}_{nth}"),
                signature,
            };
            signatures.into_iter().enumerate().map(named).collect()
        })
        .collect();
    let all: Vec<&Function> = functions.iter().flatten().collect();
    let mut definitions = format!(
        "(core module $Table (table (export \"t\") {SLOTS} funcref))
         (core instance $table (instantiate $Table))\n"
    );
    for (nth, own) in functions.iter().enumerate() {
        let before = nth
            .checked_sub(1)
            .map_or(&[][..], |before| &functions[before]);
        definitions += &module(tape, holes, nth, own, before, &all);
    }
    definitions += &filled(&all, functions.len());
    Modules {
        definitions,
        functions: all
            .iter()
            .map(|function| (function.name.clone(), function.signature.text()))
            .collect(),
        calls: all
            .iter()
            .map(|function| function.signature.call(tape, &function.name))
            .collect(),
    }
}

/// Imports of a module: functions of the host, and of the module before it.
fn imports(before: &[Function]) -> String {
    let before = before.iter().map(|Function { name, signature }| {
        format!(
            "(import \"before\" \"{name}\" (func ${name} {}))\n",
            signature.text()
        )
    });
    let host = [
        ("time", "(result i64)"),
        ("random", "(param i32 i32)"),
        ("write_log", "(param i32 i32 i32)"),
        ("drop_sink", "(param i32)"),
    ];
    let host = host.map(|(name, ty)| format!("(import \"host\" \"{name}\" (func ${name} {ty}))\n"));
    let rest = format!(
        "(import \"heap\" \"memory\" (memory 1)) (import \"table\" \"t\" (table $t {SLOTS} funcref))\n"
    );
    host.into_iter().chain(before).chain([rest]).collect()
}

fn module(
    tape: &mut Tape<'_>,
    holes: &mut Holes,
    nth: usize,
    own: &[Function],
    before: &[Function],
    all: &[&Function],
) -> String {
    let imports = imports(before);
    let random = tape.flag();
    let functions: String = own
        .iter()
        .map(|Function { name, signature }| {
            let body = match random {
                true => "unreachable".into(),
                false => body(tape, signature, own, before, all),
            };
            format!(
                "(func ${name} (export \"{name}\") {} {body})\n",
                signature.text()
            )
        })
        .collect();
    let fields = format!(
        "{imports} (global $left (mut i32) (i32.const {}))\n{functions}",
        tape.below(300)
    );
    let module = match random {
        true => holes.hole(tape, &format!("M{nth}"), &fields),
        false => format!("(core module $M{nth} {fields})"),
    };
    let aliases: String = own
        .iter()
        .map(|function| {
            format!(
                "(alias core export $m{nth} \"{0}\" (core func ${0}))\n",
                function.name
            )
        })
        .collect();
    let before = match nth {
        0 => String::new(),
        _ => format!("(with \"before\" (instance $m{}))", nth - 1),
    };
    format!(
        r#"{module}
        (core instance $m{nth} (instantiate $M{nth} {before}
          (with "heap" (instance $heap)) (with "table" (instance $table))
          (with "host" (instance (export "time" (func $time)) (export "random" (func $random))
            (export "write_log" (func $write_log)) (export "drop_sink" (func $drop_sink))))))
        {aliases}"#
    )
}

/// Puts functions of all modules into the table.
fn filled(all: &[&Function], modules: usize) -> String {
    let shared = &all[..all.len().min(SLOTS)];
    let module = |name: &str| name[1..].split('_').next().unwrap_or_default().to_owned();
    let imports: String = shared
        .iter()
        .map(|Function { name, signature }| {
            let (module, ty) = (module(name), signature.text());
            format!("(import \"m{module}\" \"{name}\" (func ${name} {ty}))\n")
        })
        .collect();
    let names: String = shared
        .iter()
        .map(|function| format!("${} ", function.name))
        .collect();
    let given: String = (0..modules)
        .map(|module| format!("(with \"m{module}\" (instance $m{module}))"))
        .collect();
    format!(
        r#"(core module $Fill (import "table" "t" (table {SLOTS} funcref)) {imports}
          (elem (i32.const 0) func {names}))
        (core instance (instantiate $Fill (with "table" (instance $table)) {given}))"#
    )
}

/// The body of a function that computes something, calls another one in the middle of it, and perhaps goes on.
fn body(
    tape: &mut Tape<'_>,
    signature: &Signature,
    own: &[Function],
    before: &[Function],
    all: &[&Function],
) -> String {
    let locals = match tape.byte() {
        0..8 => 900,
        8..40 => 120,
        _ => 6,
    };
    let first = signature.parameters.len();
    let mut scope = Scope {
        tape,
        first,
        locals,
    };
    let work = scope.work();
    let mut call = scope.call(own, before, all);
    if scope.tape.byte() < 80 {
        // Bound the recursion, so that the call can succeed.
        call = format!(
            "global.get $left if global.get $left i32.const 1 i32.sub global.set $left {call} end"
        );
    }
    let again = if scope.tape.flag() { &work[..] } else { "" };
    let results: String = signature
        .results
        .iter()
        .map(|ty| ty.of_i64(&scope.value(1)))
        .collect();
    format!(
        "(local {}) {work} {call} {again} {results}",
        "i64 ".repeat(locals)
    )
}

/// The locals, after the parameters, that expressions may use.
struct Scope<'a, 'b> {
    tape: &'a mut Tape<'b>,
    first: usize,
    locals: usize,
}

impl Scope<'_, '_> {
    fn local(&mut self) -> usize {
        self.first + self.tape.below(self.locals)
    }

    /// An expression of type `i64`.
    fn value(&mut self, depth: u32) -> String {
        if depth == 0 || self.tape.byte() < 64 {
            return match self.tape.byte() % 4 {
                0 => format!("(i64.const {})", self.tape.small(1000) as i64),
                1 => format!("(i64.load (i32.const {}))", 1024 + 8 * self.tape.below(64)),
                _ => format!("(local.get {})", self.local()),
            };
        }
        const OPERATORS: [&str; 9] = [
            "add", "mul", "sub", "xor", "shl", "rotl", "and", "div_s", "rem_u",
        ];
        let operator = *self.tape.pick(&OPERATORS);
        let (left, mut right) = (self.value(depth - 1), self.value(depth - 1));
        if operator.contains('_') {
            // Usually avoid a division by zero.
            right = format!("(i64.or {right} (i64.const 1))");
        }
        format!("(i64.{operator} {left} {right})")
    }

    fn work(&mut self) -> String {
        // With many locals all of them are alive at the call.
        let statements =
            1 + self
                .tape
                .below(30)
                .max(if self.locals > 100 { self.locals } else { 0 });
        (0..statements)
            .map(|nth| {
                let local = match self.locals > 100 {
                    true => self.first + nth % self.locals,
                    false => self.local(),
                };
                format!("(local.set {local} {})", self.value(2))
            })
            .collect()
    }

    fn call(&mut self, own: &[Function], before: &[Function], all: &[&Function]) -> String {
        let named = |function: &Function| format!("call ${}", function.name);
        let (function, call) = match self.tape.byte() {
            0..16 => return format!("call $time local.set {}", self.local()),
            16..110 => {
                let function = self.tape.pick(own);
                (function, named(function))
            }
            110..160 if !before.is_empty() => {
                let function = self.tape.pick(before);
                (function, named(function))
            }
            _ => {
                let place = self.tape.below(all.len().min(SLOTS));
                let ty = all[place].signature.text();
                (
                    all[place],
                    format!("i32.const {place} call_indirect $t {ty}"),
                )
            }
        };
        let Signature {
            parameters,
            results,
        } = &function.signature;
        let arguments: String = parameters
            .iter()
            .map(|ty| ty.of_i64(&self.value(1)))
            .collect();
        let kept: String = results
            .iter()
            .rev()
            .map(|ty| format!("{} local.set {} ", ty.to_i64(), self.local()))
            .collect();
        format!("{arguments} {call} {kept}")
    }
}
