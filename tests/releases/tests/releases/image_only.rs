//! Tests that an image-only snapshot restores into an fsm with another plugin, provided the snapshot's plugin is
//! available.

use std::fs;
use std::process::Output;

use coracle_it::{Cluster, TOKEN, plugin};
use coracle_releases::http::ask;

/// Somebody with a token, in the directory of a cluster that has the example plugins.
struct User<'a> {
    cluster: &'a Cluster,
    token: String,
}

impl<'a> User<'a> {
    fn admin(cluster: &'a Cluster) -> Self {
        for name in ["kv", "kv-v2", "counter", "hostile"] {
            fs::copy(plugin(name), cluster.folder().join(name)).unwrap();
        }
        let token = TOKEN.to_owned();
        Self { cluster, token }
    }

    fn tenant(&self, name: &str) -> Self {
        self.ok(&format!("tenant create {name}"));
        let token = self.ok(&format!(
            "token create access {name} --role admin --tenant {name}"
        ));
        let cluster = self.cluster;
        Self { cluster, token }
    }

    fn run(&self, line: &str) -> Output {
        let mut command = self.cluster.command(&line.split(' ').collect::<Vec<_>>());
        let command = command.current_dir(self.cluster.folder());
        command.env("CORACLE_TOKEN", &self.token).output().unwrap()
    }

    fn ok(&self, line: &str) -> String {
        let output = self.run(line);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{line}: {said}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    /// Asserts that a command exits with `code`, and returns its message.
    fn fails(&self, line: &str, code: i32) -> String {
        let output = self.run(line);
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {said}");
        said
    }

    /// Saves the image of an fsm in the file `image`, and returns the digest of its plugin.
    fn save_image(&self, fsm: &str) -> String {
        self.ok(&format!("snapshot take {fsm}"));
        self.ok(&format!("barrier {fsm}"));
        let saved = self.ok(&format!("snapshot save {fsm} image --last -o json"));
        let saved: serde_json::Value = serde_json::from_str(&saved).unwrap();
        assert_eq!(saved["image_only"], true);
        saved["plugin"].as_str().unwrap().to_owned()
    }
}

#[test]
fn it_restores_after_an_upgrade_by_the_command_line_and_by_http_and_replicas_stay_equal() {
    let mut cluster = Cluster::start(3);
    let admin = User::admin(&cluster);
    admin.ok("fsm create kv kv");
    admin.ok("apply kv --key once put a 1");
    admin.save_image("kv");
    admin.ok("upgrade kv kv-v2");
    admin.ok("apply kv put a 2");
    cluster.kill(3);
    // A change that is handed to a dead leader ends as unknown.
    cluster.wait_for_leader();
    cluster.wait_for_fsm_leader("kv");
    let admin = User::admin(&cluster);

    admin.ok("snapshot restore kv image");
    admin.ok("fsm create copy kv-v2 --from-snapshot image");

    for fsm in ["kv", "copy"] {
        assert_eq!(admin.ok(&format!("query {fsm} get a")), "1");
        // Only the new plugin knows this query.
        admin.ok(&format!("query {fsm} ver a"));
        let again = admin.ok(&format!("apply {fsm} --key once put a 1 -o json"));
        assert!(again.contains("\"replayed\":true"), "{again}");
    }

    admin.ok("apply kv put a 3");
    let digest = admin.ok("snapshot inspect image -o json");
    let digest: serde_json::Value = serde_json::from_str(&digest).unwrap();
    let digest = digest["digest"].as_str().unwrap();
    let follower = cluster.http(3 - cluster.wait_for_fsm_leader("kv"));
    for (line, body) in [
        (
            format!("PUT /v1/images/{digest}/0"),
            fs::read(cluster.folder().join("image")).unwrap(),
        ),
        (format!("POST /v1/images/{digest}"), Vec::new()),
        (
            "POST /v1/fsms/kv/restore".to_owned(),
            format!(r#"{{"image":"{digest}"}}"#).into(),
        ),
    ] {
        let answer = ask(follower, &line, &[], &body);
        assert_eq!(answer.status, 200, "{line}: {}", answer.text());
    }
    cluster.start_node(3);
    for fsm in ["kv", "copy"] {
        cluster.converged_chain(fsm);
    }
    let answer = ask(cluster.http(3), "POST /v1/fsms/kv/query", &[], b"get a");
    assert_eq!(answer.text(), "1");
}

#[test]
fn its_plugin_runs_only_for_a_tenant_who_has_it_and_trusts_it() {
    let cluster = Cluster::start(1);
    let admin = User::admin(&cluster);
    let (shop, bank) = (admin.tenant("shop"), admin.tenant("bank"));
    shop.ok("fsm create shop/kv kv");
    shop.ok("apply shop/kv put a 1");
    let digest = shop.save_image("shop/kv");
    bank.ok("fsm create bank/kv kv-v2");
    let restore = "snapshot restore bank/kv image";

    let said = bank.fails(restore, 9);
    assert!(
        said.contains(&digest) && said.contains("coracle plugin add"),
        "{said}"
    );
    bank.fails("fsm create bank/copy kv-v2 --from-snapshot image", 9);
    bank.fails("fsm show bank/copy", 5);

    bank.ok("plugin add kv");
    admin.ok(&format!(
        "tenant trust bank {}",
        bank.ok("plugin key signer.pem")
    ));
    let said = bank.fails(restore, 4);
    assert!(
        said.contains(&format!("nobody has signed {digest}")),
        "{said}"
    );

    bank.ok("plugin sign kv --key signer.pem");
    bank.ok("plugin add kv");
    bank.ok(restore);
    assert_eq!(bank.ok("query bank/kv get a"), "1");
}

#[test]
fn its_plugin_runs_under_the_limits_of_the_fsm_that_is_restored_and_a_failure_changes_nothing() {
    let cluster = Cluster::start(1);
    let admin = User::admin(&cluster);
    admin.ok("fsm create endless hostile --config snapshot-endless=true");
    admin.save_image("endless");
    admin.ok("fsm create counter counter --limit snapshot_bytes=100000");
    admin.ok("apply counter 7");
    let restore = "snapshot restore counter image";

    let said = admin.fails(restore, 9);
    assert!(
        said.contains("cannot write a portable snapshot")
            && said.contains("`snapshot_bytes` is 100000"),
        "{said}"
    );

    fs::remove_file(cluster.folder().join("image")).unwrap();
    admin.ok("fsm create kv kv");
    let lines = (0..8).map(|key| format!("put {key} {}\n", "x".repeat(500_000)));
    fs::write(cluster.folder().join("lines"), lines.collect::<String>()).unwrap();
    admin.ok("apply kv --lines lines");
    admin.save_image("kv");
    admin.ok("fsm limits counter memory_bytes=3000000");
    let said = admin.fails(restore, 9);
    assert!(
        said.contains("coracle fsm limits counter memory_bytes="),
        "{said}"
    );

    assert_eq!(admin.ok("query counter total"), "7");
    let files = fs::read_dir(cluster.data(1).join("snapshots")).unwrap();
    let mut files = files.map(|file| file.unwrap().path());
    assert!(!files.any(|file| file.extension().unwrap() == "tmp"));
}
