//! `coracle plugin`: uploads, inspects and signs plugins.

pub(super) mod examples;
pub(super) mod named;

use std::fmt::Display;
use std::fs::File;
use std::io::{ErrorKind, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use clap::Subcommand;
use coracle_client::{Client, DigestHex, PluginInfo, SignPlugin, Stage, Staging};
use coracle_contract::Digest;
use coracle_driver::directory::Signer;
use coracle_proto::NodeId;
use sha2::{Digest as _, Sha256};

use super::progress::{Progress, Unit};
use super::{Failure, Global, build, console};
use coracle_node::signature::{self, Signature, SignatureError};

/// The maximum size of a plugin file. Nodes enforce their own lower limit, `limits.plugin_bytes`.
const MAX_FILE_BYTES: u64 = 256 << 20;

#[derive(Debug, Subcommand)]
#[command(after_help = "\
There is no command to remove a plugin. The cluster removes unused plugins automatically when they use too
much disk space.")]
pub(super) enum Plugin {
    /// Upload a plugin, and print its digest
    #[command(after_help = "Example:\n  coracle plugin add kv.wasm")]
    Add {
        /// The plugin, a WebAssembly component
        file: PathBuf,
    },
    /// List the uploaded plugins
    List,
    /// Show a plugin's metadata and whether it supports memory images; needs no cluster for a file
    Show {
        /// The plugin: a file, or the name or digest of an uploaded plugin
        file: PathBuf,
    },
    /// Write the manual's example plugins: kv.wasm, a key-value store, and its next version
    #[command(after_help = "Example:\n  coracle plugin examples\n  coracle fsm create kv kv.wasm")]
    Examples {
        /// The output directory
        #[arg(default_value = ".")]
        folder: PathBuf,
    },
    /// Generate a key for signing plugins, and print the public key
    Key {
        /// The file to write the private key to
        file: PathBuf,
    },
    /// Sign a plugin; the signature is written to FILE.sig and uploaded with the plugin
    #[command(after_help = "\
Examples:
  coracle plugin key alice.pem
  coracle plugin sign kv.wasm --key alice.pem
  coracle tenant trust shop 3b6a27bc...        from now on, shop runs only what alice has signed")]
    Sign {
        /// The plugin
        file: PathBuf,
        /// The private key, from `coracle plugin key`
        #[arg(long, value_name = "FILE")]
        key: PathBuf,
    },
    /// Show a plugin's signers; fails if the plugin is unsigned or a signature is invalid
    Verify {
        /// The plugin
        file: PathBuf,
    },
}

impl Plugin {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Show { file } => show(global, &read_or_fetch(global, file).await?),
            Self::Examples { folder } => {
                let files = examples::write(folder)?.map(|file| file.display().to_string());
                match global.json() {
                    true => console::json(&serde_json::json!({ "files": files })),
                    false => console::data(&files.join("\n")),
                }
            }
            Self::Key { file } => make_key(file),
            Self::Sign { file, key } => sign(file, key),
            Self::Verify { file } => {
                let signatures = signatures(file)?;
                if signatures.is_empty() {
                    let text = format!("nobody has signed {}", file.display());
                    return Err(Failure::other(text));
                }
                signatures.iter().try_for_each(print_signer)
            }
            Self::Add { file } => {
                let info = upload(&global.client()?, file).await?;
                if global.json() {
                    console::json(&info)
                } else {
                    let (file, digest) = (file.display(), info.digest);
                    console::value(
                        digest,
                        &format!("{file} is uploaded; its digest is {digest}"),
                    )
                }
            }
            Self::List => {
                let list = global.client()?.list_plugins().await?;
                if global.json() {
                    console::json(&list)
                } else {
                    print(&list.plugins)
                }
            }
        }
    }
}

fn show(global: &Global, bytes: &[u8]) -> Result<(), Failure> {
    let staged = build::engine().and_then(|engine| engine.stage(bytes));
    let plugin =
        staged.map_err(|error| Failure::other(format!("cannot load the plugin: {error}")))?;
    let (name, version, digest) = (plugin.name(), plugin.version(), digest(bytes).to_string());
    let obstacle = plugin.obstacle().map(|obstacle| obstacle.to_string());
    if global.json() {
        let (bytes, imaged) = (bytes.len(), obstacle.is_none());
        return console::json(&serde_json::json!({
            "name": name, "version": version, "digest": digest, "bytes": bytes, "imaged": imaged, "obstacle": obstacle,
        }));
    }
    let mode = match obstacle {
        None => "imaged: snapshots, failed commands and queries do not block the fsm".to_owned(),
        Some(obstacle) => format!("logical, because {obstacle} (see docs/concepts/images.md)"),
    };
    console::data(&format!(
        "name     {name}\nversion  {version}\ndigest   {digest}\nbytes    {}\nmode     {mode}",
        bytes.len()
    ))
}

fn print(plugins: &[PluginInfo]) -> Result<(), Failure> {
    let head = ["DIGEST", "NAME", "VERSION", "BYTES"]
        .map(str::to_owned)
        .to_vec();
    let rows = plugins.iter().map(|p| {
        vec![
            p.digest.to_string(),
            p.name.clone(),
            p.version.clone(),
            p.bytes.to_string(),
        ]
    });
    console::data(&console::table(
        &std::iter::once(head).chain(rows).collect::<Vec<_>>(),
    ))
}

fn make_key(file: &Path) -> Result<(), Failure> {
    let failed = |e: &dyn Display| Failure::other(format!("cannot create {}: {e}", file.display()));
    let key = signature::new_key().map_err(|e| failed(&e))?;
    let mut options = File::options();
    let new = options.write(true).create_new(true).mode(0o600).open(file);
    let written = new.and_then(|mut new| new.write_all(key.as_bytes()));
    written.map_err(|e| failed(&e))?;
    let signature = Signature::make(&key, &Digest([0; 32])).map_err(|e| failed(&e))?;
    let key = Signer(signature.signer);
    console::value(key, &format!("the public key is {key}"))
}

fn print_signer(signature: &Signature) -> Result<(), Failure> {
    let signer = Signer(signature.signer);
    console::value(signer, &format!("signed by {signer}"))
}

pub(super) fn digest(plugin: &[u8]) -> Digest {
    Digest(Sha256::digest(plugin).into())
}

fn sign(file: &Path, key: &Path) -> Result<(), Failure> {
    let read_key = coracle_node::text::read(key);
    let failed = |e: &dyn Display| Failure::other(format!("{}: {e}", key.display()));
    let secret = read_key.map_err(|e| failed(&e))?;
    let new = Signature::make(&secret, &digest(&read(file)?)).map_err(|e| failed(&e))?;
    // Keep the signatures of other signers, unless they are for an older version of the file.
    let mut all = signatures(file).unwrap_or_default();
    all.retain(|old| old.signer != new.signer);
    all.push(new.clone());
    let lines: Vec<String> = all
        .iter()
        .map(|signature| format!("{signature}\n"))
        .collect();
    let path = signature::beside(file);
    std::fs::write(&path, lines.concat())
        .map_err(|e| Failure::other(format!("cannot write {}: {e}", path.display())))?;
    console::message(&format!(
        "signed {}; the signature is in {}",
        file.display(),
        path.display()
    ));
    print_signer(&new)
}

/// Reads and verifies the signatures stored next to a plugin file.
pub(super) fn signatures(file: &Path) -> Result<Vec<Signature>, Failure> {
    let path = signature::beside(file);
    let text = match coracle_node::text::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        read => read.map_err(|e| Failure::other(format!("{}: {e}", path.display())))?,
    };
    let plugin = digest(&read(file)?);
    let signatures = text.lines().filter(|line| !line.is_empty()).map(|line| {
        let signature: Signature = line.parse()?;
        signature.verify(&plugin)?;
        Ok(signature)
    });
    let signatures: Result<_, SignatureError> = signatures.collect();
    signatures.map_err(|e| Failure::other(format!("{}: {e}", path.display())))
}

/// Uploads a file with its signatures, with a progress bar.
pub(super) async fn upload(client: &Client, file: &Path) -> Result<PluginInfo, Failure> {
    let (bytes, signatures) = (read(file)?, signatures(file)?);
    let label = format!("uploading {}", file.display());
    let progress = Arc::new(Progress::new(label, Unit::Bytes, Some(bytes.len() as u64)));
    let reporter = Arc::clone(&progress);
    let plugin = DigestHex(digest(&bytes).0);
    let uploaded = client.put_plugin(bytes, move |sent| reporter.set(sent));
    let stages = async || {
        client
            .staging(plugin)
            .await
            .ok()
            .and_then(|staging| describe_staging(&staging))
    };
    let uploaded = progress.during(uploaded, stages).await;
    progress.finish();
    let mut info = uploaded.map_err(|e| Failure::from(e).at(&file.display().to_string()))?;
    for signature in signatures {
        let signature = signature.to_string();
        info = client
            .sign_plugin(info.digest, &SignPlugin { signature })
            .await?;
    }
    Ok(info)
}

/// Describes the nodes that are compiling the plugin or waiting to. Returns `None` if there are none.
fn describe_staging(staging: &Staging) -> Option<String> {
    let of = |stage, doing| {
        let nodes = staging
            .nodes
            .iter()
            .filter(|node_status| node_status.stage == stage);
        let nodes = nodes
            .map(|node_status| format!("{} ({} s)", NodeId(node_status.node), node_status.seconds));
        let nodes: Vec<_> = nodes.collect();
        (!nodes.is_empty()).then(|| format!("{doing} on {}", nodes.join(", ")))
    };
    let description = [
        of(Stage::Compiling, "compiling"),
        of(Stage::Waiting, "waiting for another plugin"),
    ];
    let description: Vec<_> = description.into_iter().flatten().collect();
    (!description.is_empty()).then(|| format!("sent; {}", description.join("; ")))
}

/// Reads a plugin from a file, or downloads it if `given` is a plugin's name or digest.
pub(super) async fn read_or_fetch(global: &Global, given: &Path) -> Result<Bytes, Failure> {
    let Some(word) = named::word(given) else {
        return read(given);
    };
    let client = global.client()?;
    let found = named::find(&client, word).await;
    let digest = found.map_err(|failure| failure.at(&format!("there is no file {word}")))?;
    Ok(client.plugin_file(digest).await?)
}

/// Reads a plugin file, enforcing the size limit.
pub(super) fn read(file: &Path) -> Result<Bytes, Failure> {
    let failed = |e| Failure::other(format!("cannot read {}: {e}", file.display()));
    let mut bytes = Vec::new();
    // Limit the read instead of checking the file size, because a device reports no size and may never end.
    let mut source = File::open(file).map_err(failed)?.take(MAX_FILE_BYTES + 1);
    source.read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        let text = format!(
            "{} is too large: a plugin may have at most {MAX_FILE_BYTES} bytes",
            file.display()
        );
        return Err(Failure::other(text));
    }
    Ok(bytes.into())
}

#[cfg(test)]
mod tests {
    use coracle_client::NodeStaging;

    use super::*;

    #[test]
    fn an_upload_says_which_nodes_compile_and_for_how_long() {
        let node_status = |node, stage, seconds| NodeStaging {
            node,
            stage,
            seconds,
        };
        let nodes = vec![
            node_status(1, Stage::Ready, 0),
            node_status(2, Stage::Compiling, 12),
            node_status(3, Stage::Compiling, 9),
            node_status(4, Stage::Waiting, 3),
        ];
        let description = describe_staging(&Staging { nodes });
        let wanted =
            "sent; compiling on n2 (12 s), n3 (9 s); waiting for another plugin on n4 (3 s)";
        assert_eq!(description.as_deref(), Some(wanted));
        let nodes = vec![node_status(1, Stage::Missing, 0)];
        assert_eq!(describe_staging(&Staging { nodes }), None);
    }

    #[test]
    fn a_file_without_an_end_is_refused() {
        let failure = read(Path::new("/dev/zero")).expect_err("endless");
        assert!(failure.message().contains("at most"));
    }
}
