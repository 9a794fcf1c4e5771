//! `coracle demo --languages`: upgrades one running fsm through a plugin in every language.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use bytes::Bytes;
use coracle_client::{Client, QueryOptions};
use coracle_plugin_build::{LANGUAGES, Language, Project, Tool};
use serde_json::json;

use super::super::local::LocalCluster;
use super::{FSM, Failure, console, create_fsm, fsm, progress};

/// Runs the key-value template in each installed language in turn. Each plugin writes one key and must return the keys
/// that its predecessors wrote.
pub(super) async fn upgrade_through_languages(
    cluster: &LocalCluster,
    client: &Client,
    json: bool,
) -> Result<(), Failure> {
    let folder = tempfile::tempdir();
    let folder =
        folder.map_err(|e| Failure::other(format!("cannot create a temporary directory: {e}")))?;
    let mut written: Vec<&str> = Vec::new();
    for language in LANGUAGES {
        if let Some(tool) = missing(language) {
            let (name, tool, install) = (language.name, tool.name, tool.install);
            console::message(&format!("skipping {name}: {tool} is missing; {install}"));
            continue;
        }
        let label = format!("building a plugin in {}", language.name);
        let file = progress::during(&label, build(folder.path(), language)).await?;
        let began = Instant::now();
        match written.is_empty() {
            true => create_fsm(client, &file).await?,
            false => fsm::upgrade(client, FSM, &file, false).await.map(drop)?,
        }
        let seconds = began.elapsed().as_secs_f64();
        let command = format!("put {} {}", language.name, written.len());
        client.apply(FSM, Bytes::from(command)).await?;
        written.push(language.name);
        read_all(client, &written).await?;
        let chain = wait_for_equal_chains(cluster).await?;
        let size = fs::metadata(&file).map_or(0, |file| file.len());
        if json {
            console::json(&json!({
                "language": language.name, "component_bytes": size, "seconds": seconds, "keys": written, "chain": chain,
            }))?;
            continue;
        }
        console::data(&format!(
            "{:<10} {:>6} KiB, took over in {seconds:.1} s, has the keys {}; all nodes agree on {}",
            language.name,
            size.div_ceil(1024),
            written.join(" "),
            &chain[..12.min(chain.len())],
        ))?;
    }
    match written.is_empty() {
        true => Err(Failure::other("no language toolchain is installed")
            .hint("run `coracle doctor` for installation instructions")),
        false => Ok(()),
    }
}

fn missing(language: &Language) -> Option<&'static Tool> {
    let mut tools = language.tools.iter();
    tools
        .find(|tool| tool.version(Path::new(".")).is_none())
        .copied()
}

async fn build(folder: &Path, language: &'static Language) -> Result<PathBuf, Failure> {
    let folder = folder.join(language.name);
    let built = tokio::task::spawn_blocking(move || {
        let project = Project::create(&folder, language, "kv")?;
        let (file, component) = (project.component(), project.build(false)?);
        let failed = |e| Failure::other(format!("cannot write {}: {e}", file.display()));
        fs::write(&file, component).map_err(failed)?;
        Ok(file)
    });
    built
        .await
        .map_err(|_| Failure::other("the build panicked: this is a bug in Coracle"))?
}

/// Checks the value that each language's plugin has written.
async fn read_all(client: &Client, written: &[&str]) -> Result<(), Failure> {
    for (number, name) in written.iter().enumerate() {
        let question = Bytes::from(format!("get {name}"));
        let answer = client
            .query(FSM, question, QueryOptions::default())
            .await?
            .reply;
        if answer != number.to_string().as_bytes() {
            let answer = String::from_utf8_lossy(&answer);
            return Err(Failure::other(format!(
                "key {name} has the value {answer} instead of {number}: this is a bug in Coracle"
            )));
        }
    }
    Ok(())
}

/// Waits until all nodes have the same hash of outcomes, and returns that hash.
async fn wait_for_equal_chains(cluster: &LocalCluster) -> Result<String, Failure> {
    let same = cluster.wait_for("all nodes to have the same outcome hash", |views| {
        let mut chains = views.iter().map(|view| {
            let fsms = &view.status.as_ref().ok()?.fsms;
            let fsm = fsms.iter().find(|fsm| fsm.name == FSM)?;
            Some((fsm.applied_index, fsm.chain.clone()))
        });
        let first = chains.next()??;
        chains
            .all(|chain| chain.as_ref() == Some(&first))
            .then_some(first.1)
    });
    same.await
}
