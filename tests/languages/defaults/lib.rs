//! Sets a timer without the arguments that have defaults, and cancels it with them.

const MINUTE: u64 = 60;
const SOFT: &str = "soft";

coracle_guest::methods! {
    struct Snooze {}

    impl Snooze {
        #[command]
        fn set(&mut self, context: &Context) {
            context.after(10, "ring", ());
            context.after(20, "ring", ("loud",));
        }

        #[command]
        fn stop(&mut self, context: &Context) {
            context.cancel("ring", ("soft", 300));
        }

        #[timer]
        fn ring(&mut self, tone: String = SOFT.into(), seconds: u64 = 5 * MINUTE, context: &Context) {
            context.emit("rang", format!("{tone} {seconds}"));
        }
    }
}
