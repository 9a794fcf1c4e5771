use super::*;

/// The component, with each of these modules marked as a shared library.
pub(super) fn with_libraries(text: &str, modules: &[&str]) -> Vec<u8> {
    let padding = " ".repeat(64 << 10);
    let marked = modules.iter().fold(text.to_owned(), |text, module| {
        let head = format!("(core module ${module}");
        assert!(text.contains(&head));
        let marked = format!(r#"{head} (@custom "dylink.0" (before first) "{padding}")"#);
        text.replace(&head, &marked)
    });
    component(&marked)
}

/// The replies or the failure with its stack, and the fuel before and after.
fn outcome(plugin: &Plugin, command: u8) -> (String, u64, u64) {
    let mut instance = plugin
        .start(&spec(NEWEST), &ENVIRONMENT, None, false)
        .unwrap();
    let before = instance.fuel_used();
    let replies = instance.apply(&ENVIRONMENT, &frame(&[&[command]]));
    (format!("{replies:?}"), before, instance.fuel_used())
}

#[test]
fn replies_fuel_and_stacks_are_those_of_the_whole_component() {
    on_guest_stack(|| {
        for modules in [&["Main"][..], &["Heap"], &["Heap", "Main", "Post"]] {
            let folder = tempfile::tempdir().unwrap();
            let engine = Engine::new(EngineOptions {
                cache: Some(folder.path().to_owned()),
                ..EngineOptions::default()
            });
            let (engine, bytes) = (engine.unwrap(), with_libraries(MACHINE, modules));
            for source in ["the compiler", "the disk"] {
                let split = engine.stage(&bytes).unwrap();
                for command in *b"antRWpzrf" {
                    let whole = outcome(plugin(), command);
                    assert_eq!(outcome(&split, command), whole, "{modules:?} from {source}");
                }
            }
        }
    });
}
