//! `dist`: builds and tests the release files, by running the scripts in `packaging/`.

use std::{env, path::PathBuf, process::Command};

use crate::{
    clients,
    runs::{Failure, output, step},
    workspace::{command, target_folder},
};

/// Runs `dist [--only PROCESSOR]`.
pub(crate) fn run(arguments: &[String]) -> Result<(), Failure> {
    clients::build()?;
    let mut dist = tool("python3 packaging/dist.py --target-dir")?;
    dist.arg(target_folder()?).args(arguments);
    step(
        "building the release (the first build takes about 15 minutes for each architecture)",
        &mut dist,
    )
}

/// Builds the release for one architecture, and runs the given files of `packaging/tests` on it.
pub(crate) fn test(processor: &str, files: &[&str]) -> Result<(), Failure> {
    run(&["--only".into(), processor.into()])?;
    pytest(files)
}

pub(crate) fn pytest(files: &[&str]) -> Result<(), Failure> {
    install("packaging/tests/requirements.txt")?;
    let mut pytest = tool("python3 -m pytest -v -rs -p no:cacheprovider")?;
    pytest.args(
        files
            .iter()
            .map(|name| format!("packaging/tests/test_{name}.py")),
    );
    step(
        "testing the installed packages",
        pytest.env("CORACLE_TARGET", target_folder()?),
    )
}

/// Returns a command with the tools of `packaging/requirements.txt` on its `PATH`. `line` is split at spaces.
pub(crate) fn tool(line: &str) -> Result<Command, Failure> {
    let tools = install("packaging/requirements.txt")?;
    let (program, arguments) = line.split_once(' ').unwrap_or((line, ""));
    let mut tool = command(tools.join(program), arguments);
    let mut path = tools.into_os_string();
    path.extend([":".into(), env::var_os("PATH").unwrap_or_default()]);
    tool.env("PATH", path).env("PYTHONDONTWRITEBYTECODE", "1");
    Ok(tool)
}

/// Installs Python packages below Cargo's target directory, and returns the directory of their executables.
fn install(requirements: &str) -> Result<PathBuf, Failure> {
    let folder = target_folder()?.join("dist-build/tools");
    let programs = folder.join("bin");
    if !programs.join("pip").exists() {
        output(command("python3", "-m venv").arg(folder))?;
    }
    output(command(programs.join("python3"), "-m pip install -r").arg(requirements))?;
    Ok(programs)
}

#[cfg(test)]
mod tests {
    use crate::workspace::root;

    #[test]
    fn the_manifests_name_the_image_of_this_version() {
        let line = concat!("image: localhost/coracle:", env!("CARGO_PKG_VERSION"), "\n");
        for file in ["packaging/compose.yaml", "packaging/kubernetes.yaml"] {
            let text = std::fs::read_to_string(root().join(file)).expect(file);
            assert!(text.contains(line), "{file}: want {line}");
        }
    }
}
