//! A program that uses the library without `coracle::main` still gives its nodes the commit and the console.

use coracle_node::build::Build;

#[test]
fn linking_the_facade_is_enough() {
    let build = Build::current();
    assert_eq!(build.release, coracle::RELEASE);
    assert!(
        build
            .pages
            .iter()
            .any(|(path, _)| *path == "/ui/index.html")
    );
}
