//! The usual linter and type checker of each language. `.ci/run` installs them.

use std::{
    collections::BTreeMap,
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::is_exempt;
use crate::{
    runs::{Failure, answers, not_started, output, say, skip, step},
    workspace::{root, target_folder},
};

pub(super) fn python(top: &Path, files: &[&str], sources: &[&str]) -> Result<(), Failure> {
    if has("ruff", "--version", "pip install ruff")? {
        let mut ruff = at(top, "ruff", "check --no-cache");
        step("linting Python", ruff.args(files))?;
    }
    if !sources.is_empty() && has("mypy", "--version", "pip install mypy")? {
        let (cache, packages) = (target_folder()?.join("mypy"), python_packages()?);
        let ours = ["guest-sdk/python", "clients/python"].map(|path| root().join(path));
        let ours = env::join_paths(ours).map_err(|error| Failure::Other(error.to_string()))?;
        // Check the files separately, because many are named `main.py`. The modules that they import may be exempt.
        for source in sources {
            let mut mypy = at(top, "mypy", "--strict --follow-imports=silent --cache-dir");
            mypy.env("MYPYPATH", &ours).env("PYTHONPATH", &packages);
            step("checking types of Python", mypy.arg(&cache).arg(source))?;
        }
    }
    Ok(())
}

/// Installs the Python dependencies for type checking into Cargo's target directory, and returns their path.
fn python_packages() -> Result<PathBuf, Failure> {
    const TYPED: &str = "aiohttp==3.14.5";
    let folder = target_folder()?.join("lint").join(TYPED);
    if !folder.is_dir() {
        let mut pip = at(root(), "python3", "-m pip install --no-compile --target");
        output(pip.arg(&folder).arg(TYPED))?;
    }
    Ok(folder)
}

pub(super) fn script(top: &Path, files: &[&str], sources: &[&str]) -> Result<(), Failure> {
    if !has("npm", "--version", "apt-get install npm")? {
        return Ok(());
    }
    let packages = npm_packages()?;
    let programs = packages.join("node_modules/.bin");
    let mut eslint = at(top, programs.join("eslint"), "--max-warnings 0 --config");
    eslint.arg(packages.join("eslint.config.mjs")).args(files);
    step("linting JavaScript and TypeScript", &mut eslint)?;

    // The console's modules import each other, so one run checks them all, and their tests.
    let of_console = |file: &&str| file.starts_with("host/ui/") || file.starts_with("tests/ui/");
    let console: Vec<&str> = files.iter().copied().filter(of_console).collect();
    // Each run reads the types of the standard library again, so the sources of a directory share one.
    let mut folders = BTreeMap::<_, Vec<&str>>::new();
    for source in sources.iter().copied().filter(|file| !of_console(file)) {
        folders
            .entry(Path::new(source).parent())
            .or_default()
            .push(source);
    }
    for together in folders.into_values().chain([console]) {
        let together: Vec<PathBuf> = together.iter().map(|file| top.join(file)).collect();
        let Some(source) = together.first() else {
            continue;
        };
        // Check a template next to the SDK, as in a generated project.
        let sdk = root().join("guest-sdk/javascript");
        let client = root().join("clients/typescript/src/index.ts");
        let project = format!(
            r#"{{"extends": "./tsconfig.base.json", "files": {together:?},
                "compilerOptions": {{"rootDirs": [{sdk:?}, {:?}],
                    "paths": {{"coracle-client": [{client:?}], "*": ["./node_modules/*"]}}}}}}"#,
            source.parent().unwrap_or(top)
        );
        let file = packages.join("tsconfig.json");
        fs::write(&file, project).map_err(|error| Failure::io("write tsconfig.json", &error))?;
        let mut tsc = at(top, programs.join("tsc"), "--project");
        step("checking types of JavaScript and TypeScript", tsc.arg(file))?;
    }
    Ok(())
}

/// Installs the packages of `.ci/lint` into Cargo's target directory, and returns their path.
fn npm_packages() -> Result<PathBuf, Failure> {
    let folder = target_folder()?.join("lint");
    for name in ["package.json", "eslint.config.mjs", "tsconfig.base.json"] {
        fs::create_dir_all(&folder)
            .and_then(|()| fs::copy(root().join(".ci/lint").join(name), folder.join(name)))
            .map_err(|error| Failure::io(format_args!("copy .ci/lint/{name}"), &error))?;
    }
    output(&mut at(
        &folder,
        "npm",
        "install --prefer-offline --no-audit",
    ))?;
    Ok(folder)
}

pub(super) fn go(top: &Path, files: &[&str]) -> Result<(), Failure> {
    if !has("go", "version", "apt-get install golang")? {
        return Ok(());
    }
    say("linting Go");
    let mut findings = output(at(top, "gofmt", "-l").args(files))?.replace('\n', ": run gofmt\n");
    for file in files {
        findings += &vet(top, &top.join(file))?;
    }
    let what = format!("linting Go\n{findings}");
    let clean = findings.is_empty().then_some(());
    clean.ok_or(Failure::Failed { what })
}

/// Returns the findings of `go vet`, including type errors, for a file's package. Exempt files are omitted.
fn vet(top: &Path, file: &Path) -> Result<String, Failure> {
    let sdk = root().join("guest-sdk/go");
    let folder = file.parent().unwrap_or(top);
    let module = folder
        .ancestors()
        .find(|directory| directory.join("go.mod").is_file());
    let mut vet = at(module.unwrap_or(&sdk), "go", "vet");
    // Otherwise `net` needs the C compiler that this Go was built for.
    vet.env("CGO_ENABLED", "0");
    match module {
        Some(module) if module != sdk => vet.arg(folder),
        // A plugin is one file, which is built with the SDK.
        _ => vet.envs([("GOOS", "wasip1"), ("GOARCH", "wasm")]).arg(
            if folder.starts_with(sdk.join("coracle")) {
                folder
            } else {
                file
            },
        ),
    };
    let vetted = vet.output().map_err(|error| not_started(&vet, &error))?;
    if vetted.status.success() {
        return Ok(String::new());
    }
    let counts = |line: &&str| {
        let named = module
            .unwrap_or(&sdk)
            .join(line.split(':').next().unwrap_or(line));
        let named = named.strip_prefix(top).ok().and_then(Path::to_str);
        !line.starts_with('#') && !named.is_some_and(is_exempt)
    };
    let said = String::from_utf8_lossy(&vetted.stderr);
    let findings = said.lines().filter(counts);
    Ok(findings.flat_map(|line| [line, "\n"]).collect())
}

pub(super) fn shell(top: &Path, files: &[&str]) -> Result<(), Failure> {
    if has("shellcheck", "--version", "apt-get install shellcheck")? {
        let mut shellcheck = at(top, "shellcheck", "--external-sources");
        step("linting shell scripts", shellcheck.args(files))?;
    }
    Ok(())
}

/// Returns whether a program is installed. In CI, a missing program is an error.
pub(super) fn has(program: &str, question: &str, install: &str) -> Result<bool, Failure> {
    match answers(Command::new(program).arg(question)) {
        true => Ok(true),
        false => skip(program, install).map(|()| false),
    }
}

fn at(folder: &Path, program: impl AsRef<Path>, line: &str) -> Command {
    let mut command = Command::new(program.as_ref());
    command.current_dir(folder).args(line.split_whitespace());
    command
}
