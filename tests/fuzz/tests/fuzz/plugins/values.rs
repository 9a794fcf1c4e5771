//! Generates library components, with the types and functions through which the plugin calls them.

use coracle_fuzz::Tape;

use super::core::{Core, Signature};
use super::holes::Holes;

/// Flat values that a function takes, and returns, before memory is used.
const FLAT_PARAMETERS: usize = 16;
const FLAT_RESULTS: usize = 1;

/// A type as text, and the core values that it becomes.
#[derive(Debug, Clone)]
struct Type {
    text: String,
    flat: Vec<Core>,
}

/// A function between components.
struct Function {
    parameters: Vec<Type>,
    result: Option<Type>,
}

/// What a component exports: types, one resource, and functions.
pub(super) struct Interface {
    types: Vec<Type>,
    functions: Vec<Function>,
}

impl Type {
    fn new(text: impl Into<String>, flat: &[Core]) -> Self {
        // All counts above the limit behave alike.
        let flat = flat[..flat.len().min(FLAT_PARAMETERS + 1)].to_vec();
        let text = text.into();
        Self { text, flat }
    }

    /// Picks a primitive type or a previously defined type.
    fn drawn(tape: &mut Tape<'_>, defined: &[Self]) -> Self {
        use Core::{F32, F64, I32, I64};
        let plain: [(&str, &[Core]); 12] = [
            ("bool", &[I32]),
            ("u8", &[I32]),
            ("s16", &[I32]),
            ("u32", &[I32]),
            ("s64", &[I64]),
            ("f32", &[F32]),
            ("f64", &[F64]),
            ("char", &[I32]),
            ("(list u8)", &[I32, I32]),
            ("(list u64)", &[I32, I32]),
            ("(list char)", &[I32, I32]),
            ("(own $r)", &[I32]),
        ];
        if tape.byte() < 3 {
            // The runtime rejects this type.
            return Self::new("string", &[I32, I32]);
        }
        match tape.flag() && !defined.is_empty() {
            true => {
                let nth = tape.below(defined.len());
                Self::new(format!("$t{nth}"), &defined[nth].flat)
            }
            false => {
                let (text, flat) = tape.pick(&plain);
                Self::new(*text, flat)
            }
        }
    }

    /// Generates a type that needs a named definition.
    fn definition(tape: &mut Tape<'_>, defined: &[Self]) -> Self {
        let many = match tape.byte() {
            0..6 => 300,
            _ => 5,
        };
        let (kind, count) = (tape.byte() % 6, 1 + tape.below(many));
        let mut parts =
            || -> Vec<Self> { (0..count).map(|_| Self::drawn(tape, defined)).collect() };
        let listed = |parts: &[Self], word: &str| -> String {
            let part = |(nth, part): (usize, &Self)| format!("({word} \"p{nth}\" {})", part.text);
            parts.iter().enumerate().map(part).collect()
        };
        match kind {
            0 | 1 => {
                let fields = parts();
                let flat = fields
                    .iter()
                    .flat_map(|field| field.flat.clone())
                    .collect::<Vec<_>>();
                Self::new(format!("(record {})", listed(&fields, "field")), &flat)
            }
            2 | 3 => {
                let cases = parts();
                let text = format!("(variant {} (case \"empty\"))", listed(&cases, "case"));
                Self::new(text, &joined(&cases))
            }
            4 => {
                let inner = Self::drawn(tape, defined);
                Self::new(format!("(option {})", inner.text), &joined(&[inner]))
            }
            _ => {
                let inner = Self::drawn(tape, defined);
                Self::new(format!("(list {})", inner.text), &[Core::I32, Core::I32])
            }
        }
    }
}

/// The core values of a variant with such cases: its number, and values that can be those of any case.
fn joined(cases: &[Type]) -> Vec<Core> {
    let longest = cases.iter().map(|case| case.flat.len()).max().unwrap_or(0);
    let join = |at: usize| {
        let all = cases.iter().filter_map(|case| case.flat.get(at).copied());
        all.reduce(|one, other| match (one, other) {
            _ if one == other => one,
            (Core::I32 | Core::F32, Core::I32 | Core::F32) => Core::I32,
            _ => Core::I64,
        })
    };
    [Core::I32]
        .into_iter()
        .chain((0..longest).filter_map(join))
        .collect()
}

impl Function {
    fn drawn(tape: &mut Tape<'_>, types: &[Type]) -> Self {
        let count = tape.below(6);
        Self {
            parameters: (0..count).map(|_| Type::drawn(tape, types)).collect(),
            result: tape.flag().then(|| Type::drawn(tape, types)),
        }
    }

    fn text(&self) -> String {
        let parameter = |(nth, ty): (usize, &Type)| format!("(param \"p{nth}\" {})", ty.text);
        let parameters: String = self.parameters.iter().enumerate().map(parameter).collect();
        let result = self.result.as_ref();
        let result = result
            .map(|ty| format!("(result {})", ty.text))
            .unwrap_or_default();
        format!("{parameters} {result}")
    }

    /// Returns the core signature on the caller's or the callee's side.
    fn signature(&self, caller: bool) -> Signature {
        let flat: Vec<Core> = self
            .parameters
            .iter()
            .flat_map(|parameter| parameter.flat.clone())
            .collect();
        let mut parameters = match flat.len() > FLAT_PARAMETERS {
            true => vec![Core::I32],
            false => flat,
        };
        let mut results = self
            .result
            .as_ref()
            .map(|result| result.flat.clone())
            .unwrap_or_default();
        if results.len() > FLAT_RESULTS {
            results = vec![Core::I32];
            if caller {
                parameters.append(&mut results);
            }
        }
        Signature {
            parameters,
            results,
        }
    }
}

impl Interface {
    pub(super) fn drawn(tape: &mut Tape<'_>) -> Self {
        let mut types = Vec::new();
        for _ in 0..tape.below(6) {
            types.push(Type::definition(tape, &types));
        }
        let functions = (0..1 + tape.below(4))
            .map(|_| Function::drawn(tape, &types))
            .collect();
        Self { types, functions }
    }

    /// Returns the interface as an importer declares it.
    fn imported(&self) -> String {
        let mut text = "(export \"r\" (type $r (sub resource)))\n".to_owned();
        for (nth, ty) in self.types.iter().enumerate() {
            text += &format!(
                "(type $d{nth} {}) (export \"t{nth}\" (type $t{nth} (eq $d{nth})))\n",
                ty.text
            );
        }
        for (nth, function) in self.functions.iter().enumerate() {
            text += &format!("(export \"f{nth}\" (func {}))\n", function.text());
        }
        text + "(export \"make\" (func (param \"rep\" u32) (result (own $r))))
                (export \"look\" (func (param \"r\" (borrow $r)) (param \"again\" (borrow $r)) (result u32)))
                (export \"take\" (func (param \"seen\" (borrow $r)) (param \"r\" (own $r))))\n"
    }

    /// Generates a component that exports the interface.
    pub(super) fn library(&self, tape: &mut Tape<'_>, holes: &mut Holes) -> String {
        let encoding = *tape.pick(&ENCODINGS);
        let mut types = String::new();
        for (nth, ty) in self.types.iter().enumerate() {
            types += &format!(
                "(type $d{nth} {}) (export $t{nth} \"t{nth}\" (type $d{nth}))\n",
                ty.text
            );
        }
        let mut functions = String::new();
        let mut lifted = String::new();
        for (nth, function) in self.functions.iter().enumerate() {
            let signature = function.signature(false);
            let results: String = signature
                .results
                .iter()
                .map(|ty| ty.constant(*tape.pick(&ADDRESSES)))
                .collect();
            functions += &format!(
                "(func (export \"f{nth}\") {} {results})\n",
                signature.text()
            );
            lifted += &format!(
                "(func (export \"f{nth}\") {} (canon lift (core func $m \"f{nth}\")
                   (memory (core memory $m \"memory\")) (realloc (core func $m \"realloc\")) string-encoding={encoding}))\n",
                function.text()
            );
        }
        let fields = format!("{SOUND} {functions}");
        let module = match tape.byte() {
            0..80 => holes.hole(tape, "M", &fields),
            _ => format!("(core module $M {fields})"),
        };
        format!(
            r#"
            (core module $End (func (export "end") (param i32)))
            (core instance $end (instantiate $End))
            (type $r0 (resource (rep i32) (dtor (core func $end "end"))))
            (export $r "r" (type $r0))
            (core func $new (canon resource.new $r0))
            (core func $drop (canon resource.drop $r0))
            {types}
            {module}
            (core instance $m (instantiate $M (with "r" (instance
              (export "new" (func $new)) (export "drop" (func $drop))))))
            {lifted}
            (func (export "make") (param "rep" u32) (result (own $r)) (canon lift (core func $m "make")))
            (func (export "look") (param "r" (borrow $r)) (param "again" (borrow $r)) (result u32)
              (canon lift (core func $m "look")))
            (func (export "take") (param "seen" (borrow $r)) (param "r" (own $r))
              (canon lift (core func $m "take")))"#
        )
    }

    /// What a machine needs to call all of it: definitions, core functions, and calls of them.
    pub(super) fn used(&self, tape: &mut Tape<'_>) -> (String, Vec<(String, String)>, String) {
        let encoding = *tape.pick(&ENCODINGS);
        let mut definitions = format!(
            "(import \"library\" (instance $library {}))\n",
            self.imported()
        );
        let named = |name: &str, signature: &Signature| (name.to_owned(), signature.text());
        let mut all = Vec::new();
        for (nth, function) in self.functions.iter().enumerate() {
            all.push((format!("f{nth}"), function.signature(true)));
        }
        let (handle, handles) = (vec![Core::I32], vec![Core::I32; 2]);
        all.push((
            "make".into(),
            Signature {
                parameters: handle.clone(),
                results: handle.clone(),
            },
        ));
        all.push((
            "look".into(),
            Signature {
                parameters: handles.clone(),
                results: handle.clone(),
            },
        ));
        all.push((
            "take".into(),
            Signature {
                parameters: handles,
                results: Vec::new(),
            },
        ));
        for (name, _) in &all {
            definitions += &format!(
                "(core func ${name} (canon lower (func $library \"{name}\")
                   (memory $memory) (realloc (core func $realloc)) string-encoding={encoding}))\n"
            );
        }
        definitions += "(alias export $library \"r\" (type $r)) (core func $drop_r (canon resource.drop $r))\n";
        all.push((
            "drop_r".into(),
            Signature {
                parameters: handle,
                results: Vec::new(),
            },
        ));
        let mut calls = "(drop (call $make (i32.const 7)))".repeat(tape.below(4));
        for _ in 0..1 + tape.below(6) {
            let (name, signature) = tape.pick(&all);
            calls += &signature.call(tape, name);
        }
        (
            definitions,
            all.iter().map(|(name, ty)| named(name, ty)).collect(),
            calls,
        )
    }
}

const ENCODINGS: [&str; 3] = ["utf8", "utf16", "latin1+utf16"];

/// What functions of a sound library return: nothing, or addresses at which there is nothing or something.
const ADDRESSES: [i32; 5] = [0, 0, 64, 2048, -8];

/// Memory with an allocator, and a resource.
const SOUND: &str = r#"
    (import "r" "new" (func $new (param i32) (result i32)))
    (import "r" "drop" (func $drop (param i32)))
    (memory (export "memory") 4)
    (global $top (mut i32) (i32.const 4096))
    (func (export "realloc") (param i32 i32 i32 i32) (result i32)
      (global.set $top (i32.and (i32.add (global.get $top) (i32.const 7)) (i32.const -8)))
      (global.get $top)
      (global.set $top (i32.add (global.get $top) (local.get 3))))
    (func (export "make") (param i32) (result i32) (call $new (local.get 0)))
    (func (export "look") (param i32 i32) (result i32) (local.get 0))
    (func (export "take") (param i32 i32) (call $drop (local.get 1)))"#;
