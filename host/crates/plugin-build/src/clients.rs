//! The example clients of the project templates. They are written to `client/`, which plugin builds ignore.
//!
//! Sources that import the output of `coracle client` are stored as `.txt`, because they compile only within a project.
//! `tests/languages` checks them there.

/// The placeholder for the fsm's name in a client's files.
const FSM: &str = "fsm-name";

/// The templates that have a client, each with the fsm name that its client uses.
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

/// Returns the paths and contents of a template's client files, or an empty list if it has no client.
pub(crate) fn files(language: &str, template: &str) -> Vec<(String, String)> {
    let (main, sources, others) = match language {
        "rust" => ("client.sh", sources!("rust", ".sh"), RUST),
        "python" => ("client.py", sources!("python", ".py.txt"), PYTHON),
        "go" => ("client.go", sources!("go", ".go.txt"), GO),
        // These sources need no type annotations, so they are valid in both languages.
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
