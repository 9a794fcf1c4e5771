//! The clients that come with templates. They stand in the folder `client`, which no build of a plugin reads.
//!
//! A source that imports what `coracle client` writes is kept as `.txt`: only in a project can it be checked, and
//! `tests/languages` does that.

/// What the name of the fsm is written as in the files of a client.
const FSM: &str = "fsm-name";

/// The templates that have a client, and what it expects their fsms to be called.
const TEMPLATES: [(&str, &str); 3] = [("queue", "jobs"), ("lock", "locks"), ("config", "settings")];

macro_rules! text {
    ($folder:literal, $($name:literal),+) => {
        include_str!(concat!("../sdk/", $folder, "/client/", $($name),+))
    };
}

/// The sources of a language, in the order of `TEMPLATES`.
macro_rules! sources {
    ($folder:literal, $ending:literal) => {
        [
            text!($folder, "queue", $ending),
            text!($folder, "lock", $ending),
            text!($folder, "config", $ending),
        ]
    };
}

type Files = &'static [(&'static str, &'static str)];

const RUST: Files = &[("README.md", text!("rust", "README.md"))];

const PYTHON: Files = &[("README.md", text!("python", "README.md"))];

const GO: Files = &[
    ("README.md", text!("go", "README.md")),
    ("go.mod", text!("go", "go.mod.txt")),
];

const SCRIPT: Files = &[
    ("README.md", text!("javascript", "README.md")),
    (".gitignore", text!("javascript", "gitignore")),
    ("package.json", text!("javascript", "package.json")),
    ("tsconfig.json", text!("javascript", "tsconfig.json")),
];

/// The paths in a project, and what is in them. Most templates have none.
pub(crate) fn files(language: &str, template: &str) -> Vec<(String, String)> {
    let (main, sources, others) = match language {
        "rust" => ("client.sh", sources!("rust", ".sh"), RUST),
        "python" => ("client.py", sources!("python", ".py.txt"), PYTHON),
        "go" => ("client.go", sources!("go", ".go.txt"), GO),
        // All their types are inferred, so they are of both languages.
        "javascript" => ("client.js", sources!("javascript", ".js.txt"), SCRIPT),
        "typescript" => ("client.ts", sources!("javascript", ".js.txt"), SCRIPT),
        _ => return Vec::new(),
    };
    let mut clients = TEMPLATES.into_iter().zip(sources);
    let Some(((_, fsm), source)) = clients.find(|((name, _), _)| *name == template) else {
        return Vec::new();
    };
    let all = others.iter().copied().chain([(main, source)]);
    all.map(|(name, text)| (format!("client/{name}"), text.replace(FSM, fsm)))
        .collect()
}
