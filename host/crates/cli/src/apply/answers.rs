//! The output of `coracle apply --answers`.

use coracle_client::{Applied, ClientError};
use serde_json::{Map, json};

use super::super::{Failure, console};

/// Prints the reply to one line. The JSON format matches that of an HTTP batch response.
pub(super) fn print(
    line: u64,
    answer: &Result<Applied, ClientError>,
    json: bool,
) -> Result<(), Failure> {
    match answer {
        Ok(applied) if json => {
            let mut object = Map::from_iter([
                ("line".to_owned(), line.into()),
                ("index".to_owned(), applied.index.into()),
                ("replayed".to_owned(), applied.replayed.into()),
            ]);
            console::add_reply_fields(&mut object, &applied.reply);
            console::json(&object)
        }
        Ok(applied) => console::bytes(&applied.reply),
        Err(ClientError::Forgotten) if json => {
            console::json(&json!({ "line": line, "forgotten": true }))
        }
        Err(ClientError::Problem(problem)) if json => {
            console::json(&json!({ "line": line, "index": problem.index, "problem": problem }))
        }
        // The caller reports other errors on stderr.
        Err(_) => Ok(()),
    }
}
