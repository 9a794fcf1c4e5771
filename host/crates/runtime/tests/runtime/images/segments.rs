//! Tests that a plugin cannot tell whether the host or the engine writes its data segments.

use super::*;

const DATA_BYTES: usize = 2 << 20;

/// Returns the scribbler with large, overlapping segments twice: the host keeps the segments of the first, and the
/// engine those of the second, which has a start function in a module without an instance.
fn plugins() -> [Plugin; 2] {
    let data = format!(
        r#"(data (memory $pages) (i32.const 100) "{}") (data "passive")
           (data (memory $pages) (i32.const 9096) "later")"#,
        "x".repeat(DATA_BYTES)
    );
    let text = SCRIBBLER.replace("(start $start)", &data);
    let text = text.replace("$pages 1 8", "$pages 40 50");
    let unused = "(core module (func) (start 0)) (core module $Main";
    let with_start = text.replace("(core module $Main", unused);
    [text, with_start].map(|text| engine().stage(&component(&text)).unwrap())
}

#[test]
fn a_start_has_the_same_memory_and_needs_the_same_fuel() {
    on_guest_stack(|| {
        let [by_host, by_engine] = plugins().map(|plugin| {
            let (mut too_little, mut enough) = (0, 4 * DATA_BYTES as u64);
            while too_little + 1 < enough {
                let mut spec = spec(NEWEST);
                spec.limits.start_fuel = too_little.midpoint(enough);
                match plugin.start(&spec, &ENVIRONMENT, None, false) {
                    Ok(_) => enough = spec.limits.start_fuel,
                    failed => {
                        assert_eq!(class(failed), FailureClass::Fuel);
                        too_little = spec.limits.start_fuel;
                    }
                }
            }
            (enough, Saved::of(&*after(&plugin, &[]).freeze().unwrap()))
        });
        assert_eq!(by_host.0, by_engine.0);
        assert!(by_host.1 == by_engine.1);
    });
}

#[test]
fn a_fork_does_not_write_the_segments() {
    on_guest_stack(|| {
        let [plugin, _] = plugins();
        let mut live = after(&plugin, &[]);
        let image = live.freeze().unwrap();
        let before = coracle_os::page_faults();

        let mut forked = fork(&plugin, &image);

        let faults = coracle_os::page_faults() - before;
        let is_copied = engine().paging() == Paging::Copied;
        assert!(
            faults < (DATA_BYTES / PAGE_BYTES / 4) as u64 || is_copied,
            "{faults}"
        );
        assert_eq!(apply(&mut forked, b"a\0\0\0"), apply(&mut live, b"a\0\0\0"));
    });
}
