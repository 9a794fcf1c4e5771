//! Finds the directories from which a Python project's unit tests import packages and read time zones.

use std::fs;
use std::path::{Path, PathBuf};

use crate::BuildError;

/// The directory in which packages such as dateutil look for time zones.
pub(crate) const SYSTEM_ZONES: &str = "/usr/share/zoneinfo";

/// Entries of [`SYSTEM_ZONES`] that repeat the database, or describe the build's own computer.
const NOT_ZONES: [&str; 3] = ["posix", "right", "localtime"];

/// The depth of a name such as `America/Argentina/Salta`. The limit also ends a cycle of links.
const MAX_ZONE_DEPTH: u32 = 3;

/// Returns the directories of packages in the project's `.venv` and in the active virtual environment, including those
/// of editable installs. componentize-py finds neither `.venv` nor editable installs by itself.
pub(crate) fn package_folders(project: &Path) -> Vec<PathBuf> {
    let active = std::env::var_os("VIRTUAL_ENV").map(PathBuf::from);
    folders_of(project, active)
}

fn folders_of(project: &Path, active: Option<PathBuf>) -> Vec<PathBuf> {
    let environments = std::iter::once(project.join(".venv")).chain(active);
    let pythons = environments.flat_map(|environment| entries(&environment.join("lib")));
    let sites = pythons.map(|python| python.join("site-packages"));
    let all = sites.flat_map(|site| {
        let editable = entries(&site).into_iter();
        let editable: Vec<_> = editable
            .flat_map(|file| editable_folders(&site, &file))
            .collect();
        std::iter::once(site).chain(editable)
    });
    let project = fs::canonicalize(project).ok();
    let mut folders = Vec::new();
    for folder in all.filter_map(|folder| fs::canonicalize(folder).ok()) {
        if folder.is_dir() && Some(&folder) != project.as_ref() && !folders.contains(&folder) {
            folders.push(folder);
        }
    }
    folders
}

/// Returns the sorted entries of a directory, or none if it cannot be read.
fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// Returns the directories that a file of `site-packages` adds to the search path.
fn editable_folders(site: &Path, file: &Path) -> Vec<PathBuf> {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let text = || fs::read_to_string(file).unwrap_or_default();
    if file.extension() == Some("pth".as_ref()) {
        let is_path = |line: &&str| !line.is_empty() && !line.starts_with('#');
        let text = text();
        // A line of code names no directory, so the caller drops it.
        let lines = text.lines().map(str::trim_end).filter(is_path);
        lines.map(|line| site.join(line)).collect()
    } else if name.starts_with("__editable__") && name.ends_with("_finder.py") {
        // setuptools writes a line such as `MAPPING: dict[str, str] = {'rules': '/src/rules/rules'}`.
        let text = text();
        let mapping = text.lines().find(|line| line.starts_with("MAPPING"));
        let strings = mapping.unwrap_or_default().split(['\'', '"']);
        let packages = strings.map(Path::new).filter(|path| path.is_absolute());
        packages.filter_map(Path::parent).map(Into::into).collect()
    } else {
        Vec::new()
    }
}

/// Copies a time zone database, with its links resolved. If `source` does not exist, the copy is empty.
pub(crate) fn copy_zones(source: &Path, copy: &Path) -> Result<(), BuildError> {
    copy_zone_folder(source, copy, MAX_ZONE_DEPTH)
}

fn copy_zone_folder(source: &Path, copy: &Path, depth: u32) -> Result<(), BuildError> {
    fs::create_dir_all(copy).map_err(BuildError::file("create", copy))?;
    for path in entries(source) {
        let name = path.file_name().unwrap_or_default();
        if NOT_ZONES.iter().any(|other| name == *other) {
            continue;
        }
        if path.is_file() {
            fs::copy(&path, copy.join(name)).map_err(BuildError::file("copy", &path))?;
        } else if path.is_dir() && depth > 1 {
            copy_zone_folder(&path, &copy.join(name), depth - 1)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::project::write;

    #[test]
    fn editable_installs_of_both_kinds_follow_their_environment() {
        let home = tempfile::tempdir().unwrap();
        let home = home.path().canonicalize().unwrap();
        let site = "app/.venv/lib/python3.13/site-packages";
        let active = "active/lib/python3.13/site-packages";
        let shown = home.display();
        let paths =
            format!("# {shown}\nimport os\n\n{shown}/rules/src\n{shown}/app\n{shown}/gone\n");
        let finder = format!("MAPPING: dict[str, str] = {{'fees': '{shown}/flat/fees'}}\n");
        write(&home.join(site).join("rules.pth"), paths).unwrap();
        write(
            &home.join(site).join("__editable___fees_1_finder.py"),
            finder,
        )
        .unwrap();
        for package in ["rules/src", "flat/fees", active] {
            write(&home.join(package).join("module.py"), "").unwrap();
        }
        assert_eq!(
            folders_of(&home.join("app"), Some(home.join("active"))),
            [site, "flat", "rules/src", active].map(|folder| home.join(folder))
        );
    }

    #[test]
    fn a_copy_of_the_zones_omits_the_local_zone() {
        let home = tempfile::tempdir().unwrap();
        let (source, copy) = (home.path().join("source"), home.path().join("copy"));
        for name in ["America/Argentina/Salta", "localtime"] {
            write(&source.join(name), "TZif").unwrap();
        }
        copy_zones(&source, &copy).unwrap();
        assert_eq!(entries(&copy), [copy.join("America")]);
        assert!(copy.join("America/Argentina/Salta").is_file());
    }
}
