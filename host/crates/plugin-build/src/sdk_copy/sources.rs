//! Finds what the SDKs of 0.5 change in an author's sources: `checks_first`, and the calls that set timers.

use std::fs;
use std::path::Path;

use super::SdkError;
use crate::BuildError;

/// The extensions of the sources of each SDK.
const EXTENSIONS: &[(&str, &[&str])] = &[
    ("rust", &["rs"]),
    ("go", &["go"]),
    ("python", &["py"]),
    (
        "javascript",
        &["js", "mjs", "cjs", "jsx", "ts", "mts", "cts", "tsx"],
    ),
    ("c", &["c", "h"]),
    ("cpp", &["cpp", "cc", "cxx", "hpp", "hh", "h"]),
    ("zig", &["zig"]),
];

/// The directories that hold dependencies or the output of a build.
const FOREIGN_FOLDERS: &[&str] = &["node_modules", "target", "vendor", "__pycache__"];

/// The author's sources that an update to 0.5 affects.
#[derive(Debug, Default)]
pub(super) struct Sources {
    /// The path of each file that declares `checks_first`, and its text without the declarations.
    pub(super) without_checks_first: Vec<(String, String)>,
    /// The lines that may set a timer, each as `PATH:LINE: TEXT`.
    pub(super) timer_calls: Vec<String>,
}

impl Sources {
    /// Reads all sources in `folder` whose path `is_sdk_file` does not select.
    pub(super) fn read(
        folder: &Path,
        sdk: &str,
        is_sdk_file: impl Fn(&str) -> bool,
    ) -> Result<Self, SdkError> {
        let extensions = EXTENSIONS.iter().find(|(name, _)| *name == sdk);
        let mut paths = Vec::new();
        list(
            folder,
            "",
            extensions.map_or(&[], |(_, all)| all),
            &mut paths,
        )?;
        paths.retain(|path| !is_sdk_file(path));
        paths.sort();
        let mut sources = Self::default();
        for path in paths {
            let file = folder.join(&path);
            let bytes = fs::read(&file).map_err(BuildError::file("read", &file))?;
            let text = String::from_utf8_lossy(&bytes);
            let calls = (1..)
                .zip(text.lines())
                .filter(|(_, line)| may_set_timer(line, sdk));
            let calls =
                calls.map(|(number, line)| format!("{path}:{number}: {:.100}", line.trim()));
            sources.timer_calls.extend(calls);
            // A file in another encoding cannot be written back unchanged. The compiler reports its declarations.
            if let Some(edited) = str::from_utf8(&bytes).ok().and_then(without_checks_first) {
                sources.without_checks_first.push((path, edited));
            }
        }
        Ok(sources)
    }
}

/// Adds the sources below `prefix`, which is empty or ends in a slash, to `paths`.
fn list(
    folder: &Path,
    prefix: &str,
    extensions: &[&str],
    paths: &mut Vec<String>,
) -> Result<(), BuildError> {
    let here = folder.join(prefix);
    for entry in fs::read_dir(&here).map_err(BuildError::file("read", &here))? {
        let file = entry.map_err(BuildError::file("read", &here))?.path();
        let Some(name) = file.file_name().and_then(|name| name.to_str()) else {
            continue;
        };
        let is_foreign = name.starts_with('.')
            || FOREIGN_FOLDERS.contains(&name)
            || file.join("pyvenv.cfg").exists();
        let extension = name.rsplit_once('.').map(|(_, extension)| extension);
        if is_foreign {
            continue;
        }
        if file.is_dir() && !is_loop(&here, &file) {
            list(folder, &format!("{prefix}{name}/"), extensions, paths)?;
        } else if file.is_file() && extension.is_some_and(|found| extensions.contains(&found)) {
            paths.push(format!("{prefix}{name}"));
        }
    }
    Ok(())
}

/// Whether `link` is a symbolic link to a directory that contains `folder` or a directory on the way to it.
fn is_loop(folder: &Path, link: &Path) -> bool {
    let leads_back = |target| {
        let mut above = folder
            .ancestors()
            .filter_map(|path| path.canonicalize().ok());
        above.any(|path| path.starts_with(&target))
    };
    link.is_symlink() && link.canonicalize().ok().is_none_or(leads_back)
}

/// Returns the text before and after each occurrence of a whole identifier.
fn occurrences<'a>(text: &'a str, word: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
    let is_letter = |letter: char| letter.is_alphanumeric() || letter == '_';
    let all = text
        .match_indices(word)
        .map(move |(at, _)| (&text[..at], &text[at + word.len()..]));
    all.filter(move |(before, after)| !before.ends_with(is_letter) && !after.starts_with(is_letter))
}

/// Whether a line calls, imports or passes on a function with the name of one that sets timers. A line too many costs
/// the author a glance, so the function need not be the SDK's.
fn may_set_timer(line: &str, sdk: &str) -> bool {
    let names: [&str; 2] = match sdk {
        "go" => ["After", "At"],
        "c" => ["coracle_after", "coracle_at_time"],
        _ => ["after", "at"],
    };
    let is_use = |(_, after): (&str, &str)| {
        let after = after.trim_start();
        after.is_empty()
            || after.starts_with(['(', '<', ':', ',', ';', ')', '}'])
            || after.starts_with("as ")
    };
    let is_comment = ["//", "# ", "* ", "/**"]
        .iter()
        .any(|mark| line.trim_start().starts_with(mark));
    !is_comment && names.iter().any(|name| occurrences(line, name).any(is_use))
}

/// Deletes the declarations of `checks_first` in any language. Returns `None` if there are none.
fn without_checks_first(text: &str) -> Option<String> {
    let mut edited = without_one(text)?;
    while let Some(next) = without_one(&edited) {
        edited = next;
    }
    Some(edited)
}

/// Takes the text before and after a name. If the name is part of a declaration, returns the text without it.
type Deletion = fn(&str, &str) -> Option<String>;

fn without_one(text: &str) -> Option<String> {
    let spellings: [(&str, Deletion); 5] = [
        ("checks_first", rust_flag),
        ("checks_first", zig_constant),
        ("checks_first", boolean_option),
        ("checksFirst", javascript_member),
        ("ChecksFirst", go_call),
    ];
    spellings.into_iter().find_map(|(word, delete)| {
        occurrences(text, word).find_map(|(before, after)| delete(before, after))
    })
}

/// `#[command(checks_first)]`
fn rust_flag(before: &str, after: &str) -> Option<String> {
    let before = before.trim_end().strip_suffix('(')?.trim_end();
    let after = after.trim_start().strip_prefix(')')?;
    (before.ends_with("[command") || before.ends_with("[timer")).then(|| [before, after].concat())
}

/// `coracle.Command(l.Renew).ChecksFirst()`
fn go_call(before: &str, after: &str) -> Option<String> {
    Some(
        [
            before.trim_end().strip_suffix('.')?,
            after.strip_prefix("()")?,
        ]
        .concat(),
    )
}

/// `pub const checks_first = .{.renew};`
fn zig_constant(before: &str, after: &str) -> Option<String> {
    let before = before
        .strip_suffix("pub const ")?
        .trim_end_matches([' ', '\t']);
    let (_, after) = after.trim_start().strip_prefix('=')?.split_once(';')?;
    let next_line = after
        .strip_prefix("\r\n")
        .or_else(|| after.strip_prefix('\n'));
    Some([before, next_line.unwrap_or(after)].concat())
}

/// `checksFirst: true`, whose name may be quoted.
fn javascript_member(before: &str, after: &str) -> Option<String> {
    let quotes = ['"', '\''];
    boolean_option(
        before.trim_end_matches(quotes),
        after.trim_start_matches(quotes),
    )
}

/// `checks_first=True` or `.checks_first = true` in a list of options.
fn boolean_option(before: &str, after: &str) -> Option<String> {
    let before = before.strip_suffix('.').unwrap_or(before);
    let value = after.trim_start().strip_prefix([':', '='])?.trim_start();
    let rest = ["true", "false", "True", "False"]
        .iter()
        .find_map(|word| value.strip_prefix(word))?;
    let (head, tail) = (before.trim_end(), rest.trim_start());
    let following = tail.strip_prefix(',');
    let end = following.map_or(tail, str::trim_start);
    if let Some(head) = head
        .strip_suffix('(')
        .filter(|head| head.ends_with("command"))
    {
        return Some([head, end.strip_prefix(')')?].concat());
    }
    if head.ends_with('{') && end.starts_with('}') {
        return Some([head, end].concat());
    }
    match following {
        // The next option takes the place of this one.
        Some(_) if head.ends_with('{') => Some([before, end].concat()),
        Some(following) => head.ends_with(',').then(|| [head, following].concat()),
        None if tail.starts_with([')', '}']) => Some([head.strip_suffix(',')?, rest].concat()),
        None => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_first_is_deleted_in_every_language() {
        for (source, edited) in [
            (
                "#[command(checks_first)]\n#[timer( checks_first )]",
                "#[command]\n#[timer]",
            ),
            ("@command(checks_first=True)\n", "@command\n"),
            (
                "@coracle.command(\n    checks_first = False,\n)\n",
                "@coracle.command\n",
            ),
            (
                "Command(l.Renew).ChecksFirst().Doc(d),",
                "Command(l.Renew).Doc(d),",
            ),
            (
                "Command(l.Renew).\n\tChecksFirst().\n\tDoc(d),",
                "Command(l.Renew).\n\tDoc(d),",
            ),
            (
                "a: { gives: Integer, checksFirst: true },",
                "a: { gives: Integer },",
            ),
            (
                "a: { checksFirst: true, gives: Integer },",
                "a: { gives: Integer },",
            ),
            ("a: { 'checksFirst': true },", "a: {},"),
            (
                "{\n  takes: T,\n  checksFirst: true,\n}",
                "{\n  takes: T,\n}",
            ),
            (
                "CORACLE_COMMAND(put, .checks_first = true),",
                "CORACLE_COMMAND(put),",
            ),
            (
                "CORACLE_COMMAND(put, .checks_first = true, .doc = d)",
                "CORACLE_COMMAND(put, .doc = d)",
            ),
            (
                "command<&N::put>({.checks_first = true})",
                "command<&N::put>({})",
            ),
            (
                "{\r\n    pub const checks_first = .{ .a, .b };\r\n    n: u8,",
                "{\r\n    n: u8,",
            ),
        ] {
            assert_eq!(without_checks_first(source).as_deref(), Some(edited));
        }
    }

    #[test]
    fn other_uses_of_the_name_are_left_alone() {
        for source in [
            "// `checks_first` is gone",
            "checks_first = True\n",
            "configure(checks_first=True)",
            "{ checksFirst: true && isFast }",
            r#"{"name":"a","checks_first":true}"#,
        ] {
            assert_eq!(without_checks_first(source), None, "{source}");
        }
    }

    #[test]
    fn a_timer_is_noticed_under_another_name_too() {
        for (sdk, line, is_noticed) in [
            ("python", "after(30, self.expire)", true),
            ("python", "from coracle import at as schedule", true),
            ("python", "# call at(noon)", false),
            ("python", "raise Refused('at most 200 bytes')", false),
            ("javascript", "const later = coracle.after;", true),
            ("rust", "context.after::<u64>(", true),
            ("cpp", "coracle::after<&Lock::expire>(5);", true),
            ("go", "coracle.At(due, l.Expire, nil)", true),
            ("c", "coracle_at_time(due, name, NULL);", true),
            ("zig", "format(text)", false),
        ] {
            assert_eq!(may_set_timer(line, sdk), is_noticed, "{line}");
        }
    }
}
