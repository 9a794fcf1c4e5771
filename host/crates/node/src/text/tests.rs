//! One text in all the forms in which people save it.

use super::*;

const TEXT: &str = "put a 1\n\nput \u{e9} \u{4e0a} \u{1f6f6}\n  last";

fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(unit).collect()
}

fn utf32(text: &str, unit: fn(u32) -> [u8; 4]) -> Vec<u8> {
    text.chars().map(u32::from).flat_map(unit).collect()
}

fn forms(text: &str) -> Vec<Vec<u8>> {
    let mut forms = Vec::new();
    for mark in ["", "\u{feff}"] {
        for end in ["\n", "\r\n", "\r", " \t\n", " \r\n", " \r", "\r\r\n"] {
            let text = format!("{mark}{}", text.replace('\n', end));
            forms.extend([
                utf16(&text, u16::to_le_bytes),
                utf16(&text, u16::to_be_bytes),
                utf32(&text, u32::to_le_bytes),
                utf32(&text, u32::to_be_bytes),
                text.into_bytes(),
            ]);
        }
    }
    forms
}

/// The lines of bytes that come in pieces of this size, and the error behind them.
fn split(mut lines: Lines, bytes: &[u8], size: usize) -> (Vec<Vec<u8>>, Option<TextError>) {
    let (mut all, mut pieces) = (Vec::new(), bytes.chunks(size));
    loop {
        match lines.take() {
            Ok(Some(line)) => {
                all.push(line.bytes.to_vec());
                assert_eq!(line.number, all.len() as u64);
            }
            Ok(None) if lines.has_ended() => return (all, None),
            Ok(None) => match pieces.next() {
                Some(piece) => lines.push(piece),
                None => lines.finish(),
            },
            Err(error) => {
                assert_eq!(lines.take().err(), Some(error));
                return (all, Some(error));
            }
        }
    }
}

#[track_caller]
fn assert_lines(bytes: &[u8], lines: &[&[u8]], error: Option<TextError>) {
    let lines: Vec<_> = lines.iter().map(|line| line.to_vec()).collect();
    for size in [1, 2, 3, 5, usize::MAX] {
        let found = split(Lines::new(24), bytes, size);
        assert_eq!(found, (lines.clone(), error), "{bytes:x?} by {size}");
    }
}

#[test]
fn every_form_gives_the_same_lines_however_it_is_cut() {
    for text in [TEXT, "\nquery\n", "5\n"] {
        let lines: Vec<_> = text.lines().map(str::as_bytes).collect();
        for form in forms(text) {
            assert_lines(&form, &lines, None);
            assert_eq!(decode(&form).as_deref(), Ok(text), "{form:x?}");
        }
    }
}

#[test]
fn a_cr_among_lines_that_end_in_lf_is_data() {
    assert_lines(b"a\rb\nc\rd\r\ne\rf", &[b"a\rb", b"c\rd", b"e\rf"], None);
    assert_lines(b"a\rb\n", &[b"a\rb"], None);
}

#[test]
fn files_that_were_joined_lose_all_their_marks() {
    assert_lines("\u{feff}a\n\u{feff}b\n".as_bytes(), &[b"a", b"b"], None);
}

#[test]
fn binary_lines_keep_their_bytes() {
    for line in [
        &b"\xff \t"[..],
        b"\x01\x02 ",
        b"a\0",
        b"\0a",
        b"A\0\0\0",
        b"key\0val\0",
        b"\x01\0\x02\0\x03\0\x04\0",
    ] {
        let bytes = [line, b"\n", line, b"\n"].concat();
        assert_lines(&bytes, &[line, line], None);
    }
}

#[test]
fn commands_keep_their_content_or_are_refused() {
    let lines = ["a\tb\t\t", "code  ", "\t", "\u{feff}c\rd"];
    let text = lines.join("\r\n");
    let marked = format!("\u{feff}{text}");
    for size in [1, 3, usize::MAX] {
        let read = |bytes: &[u8]| split(Lines::commands(24), bytes, size);
        let whole = (lines.map(Vec::from).to_vec(), None);
        assert_eq!(read(text.as_bytes()), whole);
        assert_eq!(read(marked.as_bytes()), whole);
        assert_eq!(read(&utf16(&marked, u16::to_le_bytes)), whole);
        let unmarked = Some(TextError::Unmarked("UTF-16"));
        assert_eq!(read(b"a\0b\0c\0d\0\n"), (Vec::new(), unmarked));
        assert_eq!(read(b"a\rb"), (Vec::new(), Some(TextError::OnlyCr)));
    }
}

#[test]
fn verbatim_lines_lose_only_their_ends() {
    let (lines, error) = split(Lines::verbatim(9), b"\xff\xfea \r\na\0b\0c\0\nb\r ", 1);
    assert_eq!(lines, [&b"\xff\xfea "[..], b"a\0b\0c\0", b"b\r "]);
    assert_eq!(error, None);
}

#[test]
fn a_line_is_there_as_soon_as_it_has_ended() {
    for bytes in [b"5\n".to_vec(), utf16("put 5\r\n", u16::to_le_bytes)] {
        let mut lines = Lines::new(24);
        lines.push(&bytes);
        assert!(matches!(lines.take(), Ok(Some(_))), "{bytes:x?}");
    }
}

#[test]
fn what_cannot_be_read_is_named_after_the_lines_before_it() {
    use TextError::*;
    let wide = utf16("\u{feff}a\nb", u16::to_le_bytes);
    for wrong in [&b"x"[..], b"\0\xd8", b"\0\xd8a\0", b"\0\xdca\0\n\0"] {
        let bytes = [&wide, wrong].concat();
        assert_lines(&bytes, &[b"a"], Some(Broken(2, "UTF-16")));
    }
    for mark in ["", "\u{feff}"] {
        let added = utf16(&format!("{mark}put b\r\n"), u16::to_le_bytes);
        let bytes = [b"put a\n", &added[..]].concat();
        assert_lines(&bytes, &[b"put a"], Some(MixedEncodings(2, "UTF-16")));
    }
    assert_lines(b"\x1f\x8b\x08\0\0\n\0\0\0", &[], Some(Compressed("gzip")));
    assert_lines(&[b'a'; 25], &[], Some(TooLong(1, 24)));
    let long = b"12345678901234567890";
    let bytes = [long, &b"\r"[..], long, b"\n"].concat();
    assert_lines(&bytes, &[long], Some(MixedEnds(2)));
    assert_eq!(decode(b"a\ncaf\xe9\n"), Err(NotUtf8(2)));
    assert_eq!(decode(b"a\n\n\0"), Err(Zero(3)));
}

#[test]
fn a_value_loses_what_came_along_from_its_file() {
    for form in forms("cra1\n") {
        let mut from_a_shell = form.clone();
        from_a_shell.retain(|byte| *byte != 0);
        assert_eq!(value(&from_a_shell), Ok("cra1"), "{form:x?}");
    }
    assert_eq!(value(b"\xff\xfec"), Err(TextError::CutUtf16));
    assert_eq!(value(b"cra\xe9"), Err(TextError::NotUtf8(1)));
    assert_eq!(path("ca.crt\r".into()), Path::new("ca.crt"));
}
