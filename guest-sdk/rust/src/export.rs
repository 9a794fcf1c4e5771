//! Macros that export a state machine as a WebAssembly component.

/// Exports a [`StateMachine`](crate::StateMachine) as the component's `coracle:fsm/machine`.
///
/// Expands to nothing on other targets than WebAssembly, because native linkers reject the exported names. The same
/// crate can therefore have native unit tests.
#[macro_export]
macro_rules! export {
    (@by $($module:ident)::+, $machine:ty) => {
        #[cfg(target_family = "wasm")]
        const _: () = {
            use $crate::$($module)::+ as guest;
            use $crate::guest::{
                Slot,
                bindings::exports::coracle::fsm::machine::{Description, Guest, Sink, Source},
            };

            ::std::thread_local! {
                static MACHINE: Slot<$machine> = const { Slot::new(None) };
            }

            struct Component;

            impl Guest for Component {
                fn describe() -> Description {
                    guest::describe::<$machine>()
                }
                fn init() -> Result<(), Vec<u8>> {
                    MACHINE.with(guest::init)
                }
                fn apply(frame: Vec<u8>) -> Vec<u8> {
                    MACHINE.with(|machine| guest::apply(machine, &frame))
                }
                fn query(request: Vec<u8>) -> Result<Vec<u8>, Vec<u8>> {
                    MACHINE.with(|machine| guest::query(machine, &request))
                }
                fn snapshot(sink: Sink) -> Result<(), Vec<u8>> {
                    MACHINE.with(|machine| guest::snapshot(machine, sink))
                }
                fn restore(source: Source) -> Result<(), Vec<u8>> {
                    MACHINE.with(|machine| guest::restore(machine, source))
                }
            }

            $crate::export_component!(Component);
        };
    };
    ($machine:ty) => {
        $crate::export!(@by guest, $machine);
    };
}

/// Exports a custom implementation of the generated `Guest` trait. This macro is for test plugins that deliberately
/// violate the plugin contract. Other plugins use [`export!`].
#[macro_export]
macro_rules! export_component {
    ($component:ident) => {
        #[cfg(target_family = "wasm")]
        #[allow(
            unsafe_code,
            clippy::allow_attributes_without_reason,
            reason = "generated"
        )]
        const _: () = {
            $crate::guest::bindings::export_machine!(
                $component with_types_in $crate::guest::bindings
            );
        };
    };
}
