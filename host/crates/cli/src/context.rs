//! `coracle context`: manages the saved addresses and credentials of clusters.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::slice;

use clap::Subcommand;
use coracle_client::Endpoint;
use coracle_contract::Digest;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::failure::Exit;
use super::{Failure, Global, console};
use coracle_node::files::{PRIVATE_FILE, replace};
use coracle_node::{access, text};

/// The environment variable that overrides the path of the contexts file.
const FILE_VARIABLE: &str = "CORACLE_CONTEXTS";

#[derive(Debug, Subcommand)]
#[command(after_help = "\
A context stores a cluster's addresses and your access token under a name. Commands and client libraries use
the selected context, and send its token only to that cluster. `coracle init` and `coracle restore` add a
context, but select it only if none is selected. Contexts are stored in ~/.config/coracle/contexts.toml, or in
the file named by CORACLE_CONTEXTS. One address is enough: commands remember the other members and fall back to
them if that address does not respond.

Example:
  CORACLE_TOKEN=cra1... coracle context add office --endpoint https://10.0.0.1:7401 --ca ca.crt
  coracle context select office
  coracle --context office status")]
pub(super) enum Contexts {
    /// Add and select a context with the addresses from --endpoint and the token from CORACLE_TOKEN
    Add {
        /// The name of the new context
        name: String,
    },
    /// Select the context that later commands use
    Select {
        /// The name of the context
        name: String,
    },
    /// List the contexts; an asterisk marks the selected context
    List,
    /// Remove a context, including its saved token
    Remove {
        /// The name of the context
        name: String,
    },
}

/// The saved addresses and credentials of one cluster.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Context {
    /// The context's key in the contexts file. It is empty until the context is loaded from there.
    #[serde(skip)]
    pub(super) name: String,
    endpoints: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) token: Option<String>,
    /// The cluster's CA certificate, in PEM format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) authority: Option<String>,
}

impl Context {
    pub(super) fn new(
        endpoints: Vec<String>,
        token: Option<String>,
        authority: Option<String>,
    ) -> Self {
        Self {
            name: String::new(),
            endpoints,
            token,
            authority,
        }
    }

    pub(super) fn endpoints(&self) -> Result<Vec<Endpoint>, Failure> {
        let parsed = self.endpoints.iter().map(|text| text.parse());
        let parsed: Result<_, coracle_client::InvalidEndpoint> = parsed.collect();
        parsed.map_err(|e| Failure::usage(format!("invalid endpoint in the context: {e}")))
    }

    /// Returns the first of `endpoints` that is not an address of this context or of a cached member.
    pub(super) fn find_foreign<'a>(&self, endpoints: &'a [Endpoint]) -> Option<&'a Endpoint> {
        let mut known = self.members();
        known.extend(self.endpoints.iter().flat_map(|text| text.parse()));
        let is_known = |endpoint| known.iter().any(|own| own.has_same_address(endpoint));
        endpoints.iter().find(|endpoint| !is_known(*endpoint))
    }

    /// Returns the cached endpoints of the members that were last discovered through this context.
    pub(super) fn members(&self) -> Vec<Endpoint> {
        let text = self.members_file().and_then(|file| text::read(&file).ok());
        let lines = text.iter().flat_map(|text| text.lines());
        lines.filter_map(|line| line.parse().ok()).collect()
    }

    /// Caches the members that are not among the context's own endpoints, for later commands.
    pub(super) fn remember<'a>(&self, members: impl Iterator<Item = &'a Endpoint>) {
        let is_new = |member: &&Endpoint| !self.endpoints.contains(&member.to_string());
        let members: Vec<Endpoint> = members.filter(is_new).cloned().collect();
        if let Some(file) = self.members_file().filter(|_| members != self.members()) {
            let lines: Vec<String> = members.iter().map(Endpoint::to_string).collect();
            // The cache is optional, so a failed write is ignored.
            let _ = write(&file, &lines.join("\n"));
        }
    }

    /// Returns the path of the member cache. The cache is separate from the contexts file, which earlier releases also
    /// read and which ordinary commands should not rewrite.
    fn members_file(&self) -> Option<PathBuf> {
        let cluster = [
            self.endpoints.join(","),
            self.token.clone().unwrap_or_default(),
        ];
        let name = Digest(Sha256::digest(cluster.join(" ")).into()).to_string();
        Some(file()?.with_extension("members").join(name))
    }
}

/// The contents of the contexts file.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ContextsFile {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    selected: Option<String>,
    #[serde(default)]
    contexts: BTreeMap<String, Context>,
}

/// One row of `context list`.
#[derive(Serialize)]
struct ContextRow<'a> {
    name: &'a str,
    selected: bool,
    endpoints: &'a [String],
    has_token: bool,
}

impl Contexts {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Add { name } => {
                let endpoints = global.endpoints.iter().map(Endpoint::to_string);
                let endpoints: Vec<String> = endpoints.collect();
                if endpoints.is_empty() {
                    return Err(Failure::usage(
                        "specify the cluster's address with --endpoint URL",
                    ));
                }
                let token = super::token_variable()?;
                if token.is_some()
                    && let Some(plain) = global.endpoints.iter().find(|it| !it.is_confidential())
                {
                    return Err(Failure::usage(format!(
                        "a token is never sent to {plain}, because plain HTTP to another machine is not encrypted"
                    ))
                    .hint("use https:// and pass the cluster's ca.crt with --ca"));
                }
                let context = Context::new(endpoints, token, global.authority()?);
                change(|saved| {
                    saved.contexts.insert(name.clone(), context);
                    saved.selected = Some(name.clone());
                    Ok(())
                })?;
                let added = Global {
                    endpoints: Vec::new(),
                    context: Some(name.clone()),
                    ..global.clone()
                };
                added.refresh_context().await;
                console::message(&format!(
                    "context {name} is selected, and saved in {}",
                    file().unwrap_or_default().display()
                ));
                Ok(())
            }
            Self::Select { name } => change(|saved| {
                saved.find(name)?;
                saved.selected = Some(name.clone());
                Ok(())
            }),
            Self::Remove { name } => change(|saved| {
                if let Some(members) = saved.find(name)?.members_file() {
                    // The member cache may not exist.
                    let _ = fs::remove_file(members);
                }
                saved.contexts.remove(name);
                saved.selected = saved.selected.take().filter(|selected| selected != name);
                Ok(())
            }),
            Self::List => list(global),
        }
    }
}

fn list(global: &Global) -> Result<(), Failure> {
    let saved = match file() {
        Some(file) => ContextsFile::load(&file)?,
        None => ContextsFile::default(),
    };
    let listed = saved.contexts.iter().map(|(name, context)| ContextRow {
        name,
        selected: saved.selected.as_ref() == Some(name),
        endpoints: &context.endpoints,
        has_token: context.token.is_some(),
    });
    let listed: Vec<ContextRow<'_>> = listed.collect();
    if global.json() {
        return console::json(&listed);
    }
    let head = ["", "CONTEXT", "TOKEN", "ENDPOINTS"].map(str::to_owned);
    let rows = listed.iter().map(|context| {
        vec![
            if context.selected { "*" } else { "" }.to_owned(),
            context.name.to_owned(),
            if context.has_token { "yes" } else { "no" }.to_owned(),
            context.endpoints.join(","),
        ]
    });
    let rows: Vec<_> = std::iter::once(head.to_vec()).chain(rows).collect();
    console::data(&console::table(&rows))
}

/// Returns the named context, or the selected context (if any) when `name` is `None`.
pub(super) fn find(name: Option<&str>) -> Result<Option<Context>, Failure> {
    let Some(file) = file() else {
        return Ok(None);
    };
    let saved = ContextsFile::load(&file)?;
    match name.or(saved.selected.as_deref()) {
        Some(name) => saved.find(name).map(Some),
        None => Ok(None),
    }
}

/// Returns a saved context that has one of these addresses, and that address.
pub(super) fn find_by_address(addresses: &[Endpoint]) -> Option<(String, Endpoint)> {
    let saved = ContextsFile::load(&file()?).ok()?;
    saved.contexts.into_iter().find_map(|(name, context)| {
        let is_own =
            |address: &&Endpoint| context.find_foreign(slice::from_ref(*address)).is_none();
        Some((name, addresses.iter().find(is_own)?.clone()))
    })
}

/// The result of saving a context for a cluster.
pub(super) struct SavedContext {
    pub(super) name: String,
    /// The context that is selected now.
    pub(super) selected: Option<String>,
    pub(super) file: PathBuf,
}

impl SavedContext {
    pub(super) fn is_selected(&self) -> bool {
        self.selected.as_ref() == Some(&self.name)
    }

    /// Says which cluster later commands use, and how to switch.
    pub(super) fn describe_selection(&self) -> String {
        let name = &self.name;
        let switch = format!(
            "to use the new context, run `coracle context select {name}`, or add `--context {name}` to a command"
        );
        match &self.selected {
            Some(selected) if selected == name => {
                format!("`coracle` on this machine uses this cluster now (context {name})")
            }
            Some(selected) => format!(
                "the context {selected} stays selected, so commands and client libraries still use its cluster; \
                 {switch}"
            ),
            None => format!("no context is selected; {switch}"),
        }
    }
}

/// Saves a context without redirecting any program that uses another context.
///
/// The name is `wanted`, with a numeric suffix if it is taken, because the existing context may be in use or hold the
/// only copy of a token. The new context is selected only if `may_select` is set and no other is selected.
pub(super) fn save_new(
    wanted: &str,
    context: Context,
    may_select: bool,
) -> Result<SavedContext, Failure> {
    change(|saved| {
        let is_free = |name: &str| {
            let present = saved.contexts.get(name);
            present
                .is_none_or(|it| (&it.endpoints, &it.token) == (&context.endpoints, &context.token))
        };
        let (mut name, mut number) = (wanted.to_owned(), 1);
        while !is_free(&name) {
            number += 1;
            name = format!("{wanted}-{number}");
        }
        saved.contexts.insert(name.clone(), context);
        if may_select && saved.selected.is_none() {
            saved.selected = Some(name.clone());
        }
        Ok(SavedContext {
            name,
            selected: saved.selected.clone(),
            file: file().unwrap_or_default(),
        })
    })
}

/// Returns the token that [`save_new`] has saved under the name `wanted` for these endpoints.
pub(super) fn saved_token(wanted: &str, endpoints: &[Endpoint]) -> Option<String> {
    let saved = ContextsFile::load(&file()?).ok()?;
    let has_name = |name: &str| {
        let suffix = name.strip_prefix(wanted);
        suffix.is_some_and(|suffix| suffix.is_empty() || suffix.starts_with('-'))
    };
    let mut contexts = saved.contexts.into_iter();
    contexts.find_map(|(name, context)| {
        let is_own = has_name(&name) && context.find_foreign(endpoints).is_none();
        context.token.filter(|_| is_own)
    })
}

/// Updates a context's CA certificate. Does nothing if the context has no certificate.
pub(super) fn trust(name: Option<&str>, authority: &str) -> Result<(), Failure> {
    let saved = find(name)?.and_then(|context| context.authority);
    if saved.is_none_or(|saved| saved == authority) {
        return Ok(());
    }
    change(|saved| {
        let selected = saved.selected.clone();
        let name = name.or(selected.as_deref()).unwrap_or_default();
        if let Some(context) = saved.contexts.get_mut(name) {
            context.authority = Some(authority.to_owned());
        }
        Ok(())
    })
}

fn change<T>(change: impl FnOnce(&mut ContextsFile) -> Result<T, Failure>) -> Result<T, Failure> {
    let none = format!(
        "cannot find a home directory for the contexts file: set {FILE_VARIABLE} to a file path"
    );
    let file = file().ok_or_else(|| Failure::usage(none))?;
    // Some file systems have no locks. If the directory is not writable, the write below reports that.
    let _lock = lock(&file).ok();
    let mut saved = ContextsFile::load(&file)?;
    let result = change(&mut saved)?;
    let text = toml::to_string(&saved).map_err(|e| Failure::other(e.to_string()))?;
    let failed = |e| Failure::other(format!("cannot write {}: {e}", file.display()));
    write(&file, &text).map_err(failed)?;
    Ok(result)
}

/// Keeps concurrent commands from overwriting each other's changes. The lock needs its own file, because each change
/// replaces the contexts file.
fn lock(file: &Path) -> io::Result<fs::File> {
    if let Some(folder) = file.parent() {
        fs::create_dir_all(folder)?;
    }
    let lock = fs::File::options()
        .append(true)
        .create(true)
        .mode(PRIVATE_FILE)
        .open(file.with_added_extension("lock"))?;
    lock.lock()?;
    Ok(lock)
}

impl ContextsFile {
    fn load(file: &Path) -> Result<Self, Failure> {
        let wrong = |e: String| Failure::usage(format!("{}: {e}", file.display()));
        match text::read(file) {
            Ok(text) => toml::from_str(&text).map_err(|e| {
                let before = text.bytes().take(e.span().map_or(0, |span| span.start));
                let line = 1 + before.filter(|byte| *byte == b'\n').count();
                wrong(format!("line {line}: {}", access::hide(e.message())))
            }),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(e) => Err(wrong(e.to_string())),
        }
    }

    fn find(&self, name: &str) -> Result<Context, Failure> {
        let found = self.contexts.get(name).map(|context| Context {
            name: name.to_owned(),
            ..context.clone()
        });
        found.ok_or_else(|| {
            let message = format!("there is no context {name}");
            Failure::new(Exit::NotFound, message).hint("see `coracle context list`")
        })
    }
}

/// Returns the path of the contexts file.
pub(super) fn file() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let folder = || {
        let home = || Some(PathBuf::from(variable("HOME")?).join(".config"));
        let folder = variable("XDG_CONFIG_HOME")
            .map(PathBuf::from)
            .or_else(home)?;
        Some(folder.join("coracle/contexts.toml"))
    };
    variable(FILE_VARIABLE).map(text::path).or_else(folder)
}

/// Replaces a file and makes it readable only by its owner, because it may contain tokens.
fn write(file: &Path, text: &str) -> io::Result<()> {
    if let Some(folder) = file.parent() {
        fs::create_dir_all(folder)?;
    }
    replace(file, text, PRIVATE_FILE)
}
