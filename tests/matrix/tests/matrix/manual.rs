//! The table of errors, read from the manual itself.

const PAGE: &str = include_str!("../../../../docs/reference/http.md");

/// What the manual says of a code.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Documented {
    pub(crate) status: u16,
    pub(crate) is_retryable: bool,
}

pub(crate) fn documented(code: &str) -> Option<Documented> {
    let (_, errors) = PAGE.split_once("\n## Errors\n")?;
    errors.lines().find_map(|line| {
        let cells: Vec<&str> = line
            .split('|')
            .map(|cell| cell.trim_matches([' ', '`']))
            .collect();
        match cells[..] {
            ["", name, status, _, retryable, ..] if name == code => Some(Documented {
                status: status.parse().ok()?,
                is_retryable: retryable == "yes",
            }),
            _ => None,
        }
    })
}

#[test]
fn the_table_of_errors_can_be_read() {
    let row = |code| documented(code).map(|entry| (entry.status, entry.is_retryable));
    assert_eq!(row("timeout"), Some((504, true)));
    assert_eq!(row("not-found"), Some((404, false)));
    assert_eq!(row("sorry"), None);
}
