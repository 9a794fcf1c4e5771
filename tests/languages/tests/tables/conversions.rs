//! How `coracle test --from` judges the conversion of rows.

use std::fs;

use coracle_languages::{Project, succeed};

use super::{UPGRADE, fails, passes};

/// The new version renames a field, makes that field unique and adds a token. The setting `mode` selects the migration.
/// The constructor throws without that setting.
const MACHINE: &str = r#"import { Integer, Table, config } from "./coracle.js";
const IS_NEW = false;
const User = IS_NEW ? { email: String, token: String } : { mail: String };
const isScore = (score) => !IS_NEW || config("mode") !== "narrower" || score > 0;

export default class Users {
  static commands = { join: { takes: { email: String } } };
  static queries = { list: {} };
  mode = config("mode").trim();
  users = new Table(Integer, User, {
    version: IS_NEW ? 2 : 1,
    unique: IS_NEW ? ["email"] : [],
    migrate: ({ mail }) => {
      const broken = { unreadable: 7, duplicate: "ann", wrong: "eve" }[this.mode];
      return { email: mail === "bob" ? (broken ?? mail) : mail, token: this.token() };
    },
  });
  scores = new Table(Integer, isScore);

  token() {
    return { constant: "", time: String(Date.now()) }[this.mode] ?? crypto.randomUUID();
  }
  join({ email }) {
    this.users.set(this.users.size, IS_NEW ? { email, token: this.token() } : { mail: email });
    this.scores.set(0, Number(IS_NEW || this.mode !== "narrower"));
  }
  list() {
    return [...this.users.values()];
  }
}
"#;

const SCRIPT: &str = "call join email=ann\nwait 5s\ncall join email=bob\ncall list\n";

#[test]
fn only_a_faulty_conversion_fails_the_test_of_an_upgrade() {
    let Some(project) = Project::new("users", "javascript", "counter") else {
        return;
    };
    let write = |file, text: &str| fs::write(project.folder().join(file), text).expect("a file");
    write("main.js", MACHINE);
    write("script.txt", SCRIPT);
    project.keep_as_old();
    project.edit("main.js", "IS_NEW = false", "IS_NEW = true");
    succeed(project.coracle(&["build"]));
    let upgrade = |mode| [&UPGRADE[..], &["users.wasm", "--config", mode]].concat();

    for (mode, note) in [
        ("mode=constant", "points\n"),
        ("mode=random", "`/users/0/token` is random"),
        (
            "mode=time",
            "`/users/0/token` is random or depends on the time",
        ),
    ] {
        let report = passes(&project, &upgrade(mode));
        assert!(report.contains(note), "{mode}: {report}");
    }
    for (mode, reason) in [
        ("mode=unreadable", "users[1] cannot be converted"),
        ("mode=narrower", "scores[0] cannot be converted"),
        ("mode=duplicate", "users.email"),
        ("mode=wrong", "after command `join {\"email\":\"bob\"}`"),
    ] {
        fails(&project, &upgrade(mode), &["FAILED   upgrade", reason]);
    }

    let refusal = "  ! users.email must be unique, and two rows have \"ann\"";
    write(
        "script.txt",
        &format!("{SCRIPT}call join email=ann\n{refusal}\n"),
    );
    let report = passes(&project, &upgrade("mode=constant"));
    assert!(report.contains("after that call would abort"), "{report}");
}
