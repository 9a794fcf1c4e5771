//! The tests of `sdks_642a4fd`, for the plugins and exports of 0.4.0. `0a26aa28/make-plugins.sh` made them.

use coracle_it::release::V0_4_0;

use crate::sdks_642a4fd::{bookings_continue, notes_continue};

#[test]
fn rust() {
    bookings_continue(V0_4_0, "rust", "src/lib.rs");
}

#[test]
fn python() {
    bookings_continue(V0_4_0, "python", "main.py");
}

#[test]
fn javascript() {
    bookings_continue(V0_4_0, "javascript", "main.js");
}

#[test]
fn go() {
    bookings_continue(V0_4_0, "go", "main.go");
}

#[test]
fn c() {
    notes_continue(V0_4_0, "c");
}

#[test]
fn cpp() {
    notes_continue(V0_4_0, "cpp");
}

#[test]
fn zig() {
    notes_continue(V0_4_0, "zig");
}
