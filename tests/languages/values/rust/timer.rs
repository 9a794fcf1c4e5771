//! A machine with a timer whose argument a test changes from text to bytes.

use std::time::Duration;

use coracle_guest::methods;

type Digest = String;

methods! {
    pub struct Uploads {
        expired: Vec<usize>,
    }

    impl Uploads {
        #[command]
        fn add(&mut self, context: &Context) {
            context.after(Duration::from_secs(3600), "expire", ["deadbeef"]);
        }

        #[command]
        fn keep(&mut self, context: &Context) {
            context.cancel("expire", ["deadbeef"]);
        }

        #[command]
        fn fail(&mut self) {
            panic!("a bug that fails the probation");
        }

        #[timer]
        fn expire(&mut self, digest: Digest) {
            self.expired.push(digest.len());
        }
    }
}
