//! Golden files: what each stored, replicated or sent format looks like, byte for byte.
//!
//! A file `golden/NAME.vN.hex` beside a crate's `src`, or the node's in `host`, has one line for each value of its
//! test: a name, a space, and the value's bytes in hexadecimal digits. The tests fail if a value is written differently
//! from its line, or if a line is read as another value.
//!
//! To replace the files on purpose, run the tests with `GOLDEN=write`; see `docs/internals/formats.md`.

use std::fmt::{Debug, Write as _};
use std::path::Path;
use std::{env, fs};

/// Checks that every value is written as the bytes in the file, and read from them again.
pub fn check<T: Debug>(
    file: &str,
    values: &[(&str, T)],
    encode: impl Fn(&T) -> Vec<u8>,
    decode: impl Fn(&[u8]) -> T,
) {
    let line = |(name, value): &(&str, T)| format!("{name} {}\n", hex(&encode(value)));
    text(file, &values.iter().map(line).collect::<String>());
    read(file, values, |bytes| {
        let found = decode(bytes);
        // What a value does not print must come back as well.
        assert_eq!(encode(&found), bytes, "{file}: {found:?}");
        found
    });
}

/// Checks that the bytes in the file are read as these values: for a version that is not written any
/// more.
pub fn read<T: Debug>(file: &str, values: &[(&str, T)], decode: impl Fn(&[u8]) -> T) {
    let kept = fs::read_to_string(file).expect("a golden file");
    assert_eq!(kept.lines().count(), values.len(), "{file}");
    for ((name, value), (_, bytes)) in values.iter().zip(lines(&kept)) {
        let (found, wanted) = (format!("{:?}", decode(&bytes)), format!("{value:?}"));
        assert_eq!(found, wanted, "{file}: `{name}` is read as another value");
    }
}

/// Like [`check`], for an enum that is encoded with postcard behind a version byte. There must be a
/// value of every variant, in their order, so that a new one cannot be forgotten here.
pub fn check_variants<T: Debug, E: Debug>(
    file: &str,
    values: Vec<T>,
    encode: impl Fn(&T) -> Vec<u8>,
    decode: impl Fn(&[u8]) -> Result<T, E>,
) {
    for (position, value) in (0..).zip(&values) {
        assert_eq!(encode(value)[1], position, "{file}: before {value:?}");
    }
    let next = u8::try_from(values.len()).expect("fewer than 128 variants");
    let any = (0..500).any(|zeros| decode(&[&[1, next][..], &vec![0; zeros]].concat()).is_ok());
    assert!(!any, "{file}: no value of the last variant");
    let texts: Vec<String> = values.iter().map(|value| format!("{value:?}")).collect();
    let names = texts.iter().map(|text| {
        let end = text.find(|letter: char| !letter.is_alphanumeric());
        &text[..end.unwrap_or(text.len())]
    });
    let named: Vec<(&str, T)> = names.zip(values).collect();
    check(file, &named, encode, |bytes| {
        decode(bytes).expect("decodes")
    });
}

/// Whether golden files are to be replaced.
pub fn replaces() -> bool {
    env::var_os("GOLDEN").is_some_and(|value| value == "write")
}

/// Checks that a format that is text is written as the file has it. Returns the file, to be read.
pub fn text(file: &str, written: &str) -> String {
    let path = Path::new(file);
    if replaces() {
        fs::create_dir_all(path.parent().expect("a file in a folder")).expect("folder");
        fs::write(path, written).expect("golden file");
    }
    let kept = fs::read_to_string(path).unwrap_or_else(|error| panic!("{file}: {error}"));
    for (kept, written) in kept.lines().zip(written.lines()) {
        assert_eq!(written, kept, "{file}: the format has changed");
    }
    assert_eq!(written, kept, "{file}: the format has changed");
    kept
}

/// The names and bytes in a golden file.
fn lines(text: &str) -> impl Iterator<Item = (&str, Vec<u8>)> {
    text.lines().map(|line| {
        let (name, digits) = line.split_once(' ').expect("a name and its bytes");
        let byte = |pair: &[u8]| {
            let pair = std::str::from_utf8(pair).expect("hexadecimal digits");
            u8::from_str_radix(pair, 16).expect("hexadecimal digits")
        };
        (name, digits.as_bytes().chunks(2).map(byte).collect())
    })
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut digits, byte| {
        let _ = write!(digits, "{byte:02x}");
        digits
    })
}
