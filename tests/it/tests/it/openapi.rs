//! Tests the OpenAPI document against a node, with tools that know only the document.

use std::path::Path;
use std::process::Command;

use coracle_it::{Cluster, TOKEN};

use crate::probe::{create_parrot, http};

/// The number of requests per operation and generation strategy.
const EXAMPLES: &str = "15";

#[test]
fn a_stranger_who_reads_the_description_meets_no_surprise() {
    if Command::new("schemathesis")
        .arg("--version")
        .output()
        .is_err()
    {
        coracle_it::skip("`pip install schemathesis` brings what reads the description");
        return;
    }
    let cluster = Cluster::start(1);
    cluster.create_fsm("kv", "kv", &[]);
    let allowed = Path::new(env!("CARGO_MANIFEST_DIR")).join("schemathesis.toml");
    let hooks = allowed.with_file_name("schemathesis_hooks.py");
    let run = Command::new("schemathesis")
        .env("SCHEMATHESIS_HOOKS", hooks)
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .arg("--config-file")
        .arg(allowed)
        .arg("run")
        .arg(format!("{}/openapi.json", cluster.http(1)))
        .args(["-H", &format!("Authorization: Bearer {TOKEN}")])
        .args(["--max-examples", EXAMPLES, "--seed", "1"])
        .args(["--generation-deterministic", "--no-color"])
        .current_dir(cluster.folder())
        .output()
        .unwrap();
    assert!(
        run.status.success(),
        "{}{}",
        String::from_utf8_lossy(&run.stdout),
        String::from_utf8_lossy(&run.stderr)
    );
}

/// Types that generators stumble over: one record in several places, two with one title, choices of all kinds, tuples.
const SCHEMA: &str = r#"{"methods": [
{"name": "order", "kind": "command", "doc": "Orders \"a\" */ line.", "params": [
  {"name": "lines", "type": {"type": "array", "items": LINE}}, {"name": "class", "optional": true}], "result": LINE},
{"name": "stock", "kind": "query", "params": [], "result": {"type": "object", "additionalProperties": LINE}},
{"name": "find", "kind": "query", "params": [{"name": "tags", "type": {"type": "array"}}], "result": {"anyOf": [
  LINE, {"type": "object", "title": "Line", "properties": {"id": {"type": "integer", "maximum": 18446744073709551615}}},
  {"type": "object", "title": "Problem", "properties": {"sign": {"enum": ["a-b", "a_b", "+"]}}}, {"type": "null"}]}},
{"name": "import", "kind": "command", "params": [{"name": "mode", "type": {"enum": ["all", 1, 0.5, true, null]}}],
  "result": {"type": "array", "prefixItems": [{"type": "number"}, LINE]}},
{"name": "close", "kind": "command", "params": [], "result": {"type": "null"}},
{"name": "unchecked", "kind": "command"}]}"#;

const LINE: &str = r#"{"type": "object", "title": "Line", "required": ["size"], "properties": {
  "size": {"enum": ["s", "m"]}, "note": {"anyOf": [{"type": "string"}, {"type": "null"}]}}}"#;

/// Writes clients from `node.json` and `fsm.json`, loads or checks them, and calls the node with one.
const GENERATE: &str = r#"set -e
echo 'post_hooks: []' > settings.yml
echo '{"private": true}' > package.json
npm install --silent --prefer-offline --no-audit openapi-typescript@7 typescript@5
for it in node fsm; do
  openapi-python-client generate --path $it.json --config settings.yml --meta none --output-path ${it}_client
  npx openapi-typescript $it.json -o $it.ts
done
npx tsc --strict --noEmit node.ts fsm.ts
python3 - <<'END'
import importlib, os, pkgutil
import fsm_client, node_client
for package, least in (node_client, 90), (fsm_client, 6):
    api = importlib.import_module(package.__name__ + ".api.default")
    found = [importlib.import_module(f"{api.__name__}.{it.name}") for it in pkgutil.iter_modules(api.__path__)]
    assert len(found) >= least, found
from fsm_client.models import Line, OrderBody
body = {"lines": [{"size": "s", "note": None}]}
assert isinstance(OrderBody.from_dict(body).lines[0], Line) and OrderBody.from_dict(body).to_dict() == body
from node_client.api.default import list_fsms
access = {"base_url": os.environ["NODE"], "token": os.environ["TOKEN"]}
assert [it.name for it in list_fsms.sync(client=node_client.AuthenticatedClient(**access)).fsms] == ["shop"]
END"#;

#[test]
fn common_generators_make_clients_of_the_descriptions_of_a_node_and_of_an_fsm() {
    let is_there = |tool: &&str| Command::new(tool).arg("--version").output().is_ok();
    if !["openapi-python-client", "npm"].iter().all(is_there) {
        return coracle_it::skip("it takes npm, and `pip install openapi-python-client`");
    }
    let cluster = Cluster::start(1);
    create_parrot(&cluster, "shop", &SCHEMA.replace("LINE", LINE));
    for (file, path) in [("node.json", ""), ("fsm.json", "/v1/fsms/shop")] {
        let described = http(&cluster, 1, &format!("GET {path}/openapi.json"), "").body;
        std::fs::write(cluster.folder().join(file), described.to_string()).unwrap();
    }
    let mut script = Command::new("sh");
    script.args(["-c", GENERATE]).current_dir(cluster.folder());
    let run = script
        .env("NODE", cluster.http(1))
        .env("TOKEN", TOKEN)
        .output()
        .unwrap();
    let said = String::from_utf8([run.stdout, run.stderr].concat()).unwrap();
    assert!(run.status.success(), "{said}");
    // The generator skips what it does not support, which includes the media types of batches and metrics.
    let count = |words| said.matches(words).count();
    assert_eq!(count("WARNING"), count("Unsupported content"), "{said}");
    assert_eq!(count("Warning(s)"), 1, "{said}");
}
