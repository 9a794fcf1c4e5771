use super::*;

/// The plugin with each of these modules as a shared library: from the compiler, and from the disk.
pub(super) fn with_libraries(text: &str, modules: &[&str]) -> [Plugin; 2] {
    let padding = " ".repeat(1 << 20);
    let marked = modules.iter().fold(text.to_owned(), |text, module| {
        let head = format!("(core module ${module}");
        assert!(text.contains(&head));
        let marked = format!(r#"{head} (@custom "dylink.0" (before first) "{padding}")"#);
        text.replace(&head, &marked)
    });
    let folder = tempfile::tempdir().unwrap();
    let engine = Engine::new(EngineOptions {
        cache: Some(folder.path().to_owned()),
        remember: true,
        ..EngineOptions::default()
    });
    let (engine, bytes) = (engine.unwrap(), component(&marked));
    let plugins = [(); 2].map(|()| engine.stage(&bytes).unwrap());
    let import = format!("library{}", modules.len() - 1);
    let files = std::fs::read_dir(folder.path()).unwrap();
    let mut files = files.filter_map(|entry| std::fs::read(entry.unwrap().path()).ok());
    assert!(
        files.any(|bytes| String::from_utf8_lossy(&bytes).contains(&import)),
        "it is split"
    );
    plugins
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
            for split in with_libraries(MACHINE, modules) {
                for command in *b"antRWpzrf" {
                    let whole = outcome(plugin(), command);
                    assert_eq!(outcome(&split, command), whole, "{modules:?}");
                }
            }
        }
    });
}
