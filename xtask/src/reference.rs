//! `reference`: writes `docs/reference`. The work is done in `xtask/reference/`.

use crate::{
    build::{Profile, build_programs},
    runs::{Failure, step},
    workspace::command,
};

/// Runs `reference [--libraries]`.
pub(crate) fn run(arguments: &[String]) -> Result<(), Failure> {
    let mut generate = command("python3", "xtask/reference/generate.py");
    match arguments {
        [] => {
            let program = build_programs(&["coracle"], Profile::Dev)?.join("coracle");
            generate.arg("--program").arg(program);
        }
        [flag] if flag == "--libraries" => {}
        words => {
            let words = words.join(" ");
            return Err(Failure::Usage(format!(
                "unexpected arguments for `reference`: `{words}`"
            )));
        }
    }
    step("writing the references that have changed", &mut generate)
}
