//! Fails a call whose result or event does not have the type that the machine declares.

use coracle_contract::{
    Effect, Ending, FailureClass, Fault, Mistyped, Reply, Returned, Schema, read_commands,
};

use super::verdict::Call;

/// Checks what the commands of a call have returned.
pub(super) fn check_commands(
    schema: &Schema,
    call: &Call,
    returned: &[Returned],
) -> Result<(), Box<Mistyped>> {
    let commands = read_commands(&call.frame).unwrap_or_default();
    for (command, returned) in commands.into_iter().zip(returned) {
        // Nobody receives the result of a timer.
        if let (Ending::Ok(result), None) = (&returned.ending, call.origin.due) {
            schema.check_result(&call.frame[command], result)?;
        }
        for effect in &returned.effects {
            if let Effect::Emit { topic, data } = effect {
                schema.check_event(topic, data)?;
            }
        }
    }
    Ok(())
}

/// Returns the reply to a query, unless its result is mistyped.
pub(super) fn checked_reply(
    schema: Option<&Schema>,
    query: &[u8],
    reply: Reply,
) -> Result<Reply, Fault> {
    if let (Some(schema), Reply::Ok(result)) = (schema, &reply) {
        schema
            .check_result(query, result)
            .map_err(|mistyped| Fault::Failed {
                class: FailureClass::BadResult,
                detail: mistyped.to_string().as_str().into(),
            })?;
    }
    Ok(reply)
}
