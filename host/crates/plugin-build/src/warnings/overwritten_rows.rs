//! Finds Go code that uses a pointer from `Table.Get` after `Table.Put` has overwritten the row.
//!
//! In `old := t.Get(k); t.Put(k, new)`, `old` points to the new value, which surprises someone who is used to maps.
//! Correct programs rely on a row having one pointer, and the SDK cannot observe reads, so the build gives a warning.

use std::fs;
use std::path::Path;

/// Levels of packages that are searched below the project's directory.
const MAX_DEPTH: usize = 8;
const SKIPPED_DIRECTORIES: [&str; 4] = ["coracle", "client", "vendor", "testdata"];

/// Returns a warning for each such use in a project. The compiler reports files that cannot be read.
pub(super) fn warnings(project: &Path) -> Vec<String> {
    let mut sources = Vec::new();
    read_sources(project, "", &mut sources);
    sources.sort();
    let files = Vec::from_iter(sources.iter().map(|(path, text)| (path, tokenize(text))));
    let declarations = files.iter().flat_map(|(_, (tokens, _))| tokens.windows(5));
    let tables = Vec::from_iter(declarations.filter_map(|tokens| match tokens {
        [name, _, ".", "Table", "["] => Some(*name),
        _ => None,
    }));
    let mut warnings = Vec::new();
    for (path, (tokens, lines)) in &files {
        for start in 0..tokens.len() {
            if let Some(get) = Get::parse(&tokens[start..], &tables)
                && let Some(offset) = get.use_after_put()
            {
                let line = lines[tokens.len() - get.following.len() + offset];
                let (name, table, key) = (get.variable, get.table.concat(), get.key.concat());
                warnings.push(format!(
                    "{path}:{line}: `{name}` points to the new row here, because Put overwrites the row that Get \
                     returned. To keep the old row, copy it before Put: `previous := *{name}`. To use the new row, \
                     write `{name} = {table}Put({key}, ...)`."
                ));
            }
        }
    }
    warnings
}

fn read_sources(project: &Path, directory: &str, sources: &mut Vec<(String, String)>) {
    for entry in fs::read_dir(project.join(directory))
        .into_iter()
        .flatten()
        .flatten()
    {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(['.', '_'])
            || name.ends_with("_test.go")
            || SKIPPED_DIRECTORIES.contains(&name.as_str())
        {
            continue;
        }
        let path = format!("{directory}{name}");
        if entry.file_type().is_ok_and(|kind| kind.is_dir())
            && path.matches('/').count() < MAX_DEPTH
        {
            read_sources(project, &format!("{path}/"), sources);
        } else if entry
            .path()
            .extension()
            .is_some_and(|extension| extension == "go")
            && let Ok(text) = fs::read_to_string(entry.path())
        {
            sources.push((path, text));
        }
    }
}

fn is_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

/// Returns the tokens without comments and white space, and the line of each.
fn tokenize(mut source: &str) -> (Vec<&str>, Vec<usize>) {
    let (mut tokens, mut lines, mut line) = (Vec::new(), Vec::new(), 1);
    while let Some(first) = source.chars().next() {
        let length = match (first, source.get(..2)) {
            (_, Some("//")) => source.find('\n'),
            (_, Some("/*")) => source[2..].find("*/").map(|end| end + 4),
            (_, Some(":=" | "==" | "!=")) => Some(2),
            ('"' | '\'' | '`', _) => literal_length(source, first),
            _ if is_word(first) => source.find(|letter| !is_word(letter)),
            _ => Some(first.len_utf8()),
        };
        let (token, rest) = source.split_at(length.unwrap_or(source.len()));
        if !first.is_whitespace() && !token.starts_with("//") && !token.starts_with("/*") {
            tokens.push(token);
            lines.push(line);
        }
        line += token.matches('\n').count();
        source = rest;
    }
    (tokens, lines)
}

fn literal_length(source: &str, quote: char) -> Option<usize> {
    let mut letters = source.char_indices().skip(1);
    loop {
        let (at, letter) = letters.next()?;
        if letter == quote {
            return Some(at + 1);
        }
        if letter == '\\' && quote != '`' {
            letters.next();
        }
    }
}

/// The number of tokens before the bracket that closes the current block or argument list.
fn enclosed_length(tokens: &[&str]) -> usize {
    let mut depth = 0_isize;
    let end = tokens.iter().position(|token| {
        depth +=
            isize::from(matches!(*token, "(" | "{")) - isize::from(matches!(*token, ")" | "}"));
        depth < 0
    });
    end.unwrap_or(tokens.len())
}

/// The statement `variable := table.Get(key)`.
struct Get<'t> {
    variable: &'t str,
    /// Includes the final dot.
    table: &'t [&'t str],
    key: &'t [&'t str],
    /// The rest of the file.
    following: &'t [&'t str],
}

impl<'t> Get<'t> {
    fn parse(tokens: &'t [&'t str], tables: &[&str]) -> Option<Self> {
        let [variable, ":=" | "=", call @ ..] = tokens else {
            return None;
        };
        let selectors = call.chunks(2).take_while(|pair| pair.ends_with(&["."]));
        let (table @ [.., name, _], ["Get", "(", arguments @ ..]) =
            call.split_at_checked(2 * selectors.count())?
        else {
            return None;
        };
        let (key, rest) = arguments.split_at(enclosed_length(arguments));
        let following = rest.get(1..)?;
        let is_pointer = !matches!(following, ["." | "==" | "!=", ..]);
        (is_pointer && tables.contains(name)).then_some(Self {
            variable,
            table,
            key,
            following,
        })
    }

    /// The position in `following` where the variable is first used after a `Put` of another value.
    fn use_after_put(&self) -> Option<usize> {
        let scope = &self.following[..enclosed_length(self.following)];
        let end = (0..scope.len()).find(|&at| {
            self.is_variable(at)
                && matches!(scope[at + 1..], ["=" | ":=", ..])
                && !scope[..at].ends_with(&["*"])
        });
        let scope = &scope[..end.unwrap_or(scope.len())];
        let put = [self.table, &["Put", "("], self.key, &[","]].concat();
        (0..scope.len()).find_map(|at| {
            let rest = scope[at..].strip_prefix(&put[..])?;
            let value = &rest[..enclosed_length(rest)];
            if value == ["*", self.variable] {
                return None;
            }
            self.first_use(scope, at + put.len() + value.len() + 1)
        })
    }

    /// Follows the statements from `at` onward, and skips the branches that are alternatives to the current one.
    fn first_use(&self, scope: &[&str], mut at: usize) -> Option<usize> {
        let (mut depth, mut is_leaving) = (0_usize, false);
        loop {
            match scope.get(at..)? {
                [_, "==" | "!=", "nil", ..] => {}
                [_, ..] if self.is_variable(at) => return Some(at),
                ["{", ..] => depth += 1,
                ["}", ..] if depth > 0 => depth -= 1,
                _ if depth > 0 => {}
                ["return" | "continue", ..] => is_leaving = true,
                ["}", ..] if is_leaving => return None,
                ["}", "else", rest @ ..] => {
                    let body = rest.iter().position(|token| *token == "{")? + 1;
                    at += 1 + body + enclosed_length(&rest[body..]);
                }
                ["case" | "default", rest @ ..] => at += enclosed_length(rest),
                _ => {}
            }
            at += 1;
        }
    }

    fn is_variable(&self, at: usize) -> bool {
        self.following[at] == self.variable && !self.following[..at].ends_with(&["."])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings_for(body: &str) -> Vec<String> {
        let project = tempfile::tempdir().unwrap();
        let state = "type Shop struct { Rows coracle.Table[int, Row] }";
        fs::write(project.path().join("state.go"), state).unwrap();
        let method = format!(
            "\u{feff}func (s *Shop) Set() {{\r\n{body}\r\n}}\r\nfunc other() {{ use(old) }}"
        );
        fs::write(project.path().join("main.go"), method).unwrap();
        warnings(project.path())
    }

    #[test]
    fn a_use_after_put_gets_a_warning_with_its_line() {
        for rest in [
            "s.Rows.Put(a.ID, Row{N: 1})\nreturn old",
            "s.Rows.Put(a.ID, row); if old == nil { return }\ns.Total -= old.N",
            "if ok { s.Rows.Put(a.ID, row) } else { return old }\nreturn *old",
            "log(\"\\\"}\", '}', `\\`); s.Rows.Put(a.ID, row) /* }\n*/ use(old)",
        ] {
            let found = warnings_for(&format!("old := s.Rows.Get(a.ID)\n{rest}"));
            assert!(
                matches!(&found[..], [only] if only.starts_with("main.go:4: `old`")),
                "{rest}: {found:?}"
            );
        }
    }

    #[test]
    fn other_code_gets_no_warning() {
        for body in [
            "old := *s.Rows.Get(k); s.Rows.Put(k, row); return old",
            "old := s.Rows.Get(k).N; s.Rows.Put(k, row); return old",
            "old := s.Cache.Get(k); s.Cache.Put(k, row); return old",
            "old := s.Rows.Get(k); s.Rows.Put(other, row); return old",
            "old := s.Rows.Get(k); s.Rows.Put(k, *old); return old",
            "old := s.Rows.Get(k); s.Rows.Put(k, Row{old.N}); return old != nil || s.old // old",
            "old := s.Rows.Get(k); if old == nil { old = s.Rows.Put(k, row) }; old.N++",
            "old := s.Rows.Get(k); if old == nil { s.Rows.Put(k, row); return }; old.N++",
            "if old := s.Rows.Get(k); old == nil { s.Rows.Put(k, row) } else if ok { old.N-- } else { old.N++ }",
            "old := s.Rows.Get(k); switch { case old == nil: s.Rows.Put(k, row); default: old.N++ }",
            "old := s.Rows.Get(k); s.Rows.Put(k, \"unterminated",
        ] {
            assert_eq!(warnings_for(body), [""; 0], "{body}");
        }
    }
}
