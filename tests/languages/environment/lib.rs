//! Tells what it knows of the world.
coracle_guest::machine! {
    struct Witness {}

    impl Witness {
        fn apply(&mut self, key: String, environment: &Environment) -> Result<String, String> {
            let (setting, caller) = (environment.config(&key).unwrap_or_default(), environment.caller().unwrap_or_default());
            Ok(format!("{setting} {caller} {}", environment.random_u64() != environment.random_u64()))
        }

        fn query(&self, _: String) -> Result<(), String> {
            Ok(())
        }
    }
}
