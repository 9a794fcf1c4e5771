//! The `methods!` macro.

/// Defines a plugin from a type with named methods. The state is created and saved as in [`machine!`](crate::machine!).
///
/// ```
/// use coracle_guest::{Ending, MethodHost, Refusal, Wait, methods};
///
/// methods! {
///     pub struct Kettle { cups: u32 }
///
///     impl Kettle {
///         /// Makes tea, which takes a while.
///         #[command]
///         fn brew(&mut self, cups: u32 = 1, context: &Context) {
///             context.after(180, "ring", [cups]);
///         }
///
///         #[timer]
///         fn ring(&mut self, cups: u32, context: &Context) {
///             self.cups += cups;
///             context.emit("tea", self.cups);
///         }
///
///         #[command]
///         fn pour(&mut self) -> Result<u32, Refusal> {
///             self.cups = self.cups.checked_sub(1).ok_or(Wait("tea"))?;
///             Ok(self.cups)
///         }
///
///         #[query]
///         fn cups(&self) -> u32 {
///             self.cups
///         }
///     }
///
///     events { "tea": u32 }
/// }
///
/// let mut host = MethodHost::<Kettle>::new();
/// host.apply(r#"brew {"cups":2}"#);
/// assert_eq!(host.apply("pour"), Ending::NotYet("tea".into()));
/// host.wait(180);
/// assert_eq!(host.apply("pour"), Ending::Ok("1".into()));
/// ```
///
/// - Clients can call a `#[command]` or a `#[query]`. Timers can call a `#[command]` or a `#[timer]`. Other functions
///   are ordinary helpers. Put generic helpers in an `impl` block outside the macro.
/// - An argument may be omitted if its parameter is an `Option` or has `= default`. A default cannot use another
///   parameter, because it is also evaluated for the schema. The last parameter may be `context: &Context`.
/// - A method returns a value, or a `Result` whose error converts into a [`Refusal`](crate::Refusal). A refusal rolls
///   back the command.
/// - The schema is derived from each type's `Deserialize` implementation. A result without that trait has the type
///   "any".
/// - The host calls the timer methods `on_start()` and `on_members(index, voters, learners, witnesses)`, if they exist.
/// - The optional `events` block declares the event type of each topic or topic prefix.
/// - A field of the struct may be a [`Table`](crate::Table).
#[macro_export]
macro_rules! methods {
    // Attributes are matched by name, because recursive parsing would limit the number of fields.
    (
        $(#[$about:meta])* $visibility:vis struct $machine:ident {
            $(
                $(#[
                    $(doc = $doc:tt)? $(serde $serde:tt)? $(allow $allow:tt)? $(expect $expect:tt)?
                    $(index($($index:ident),+))? $(unique($($unique:ident),+))?
                    $(version($version:expr $(, $migrate:expr)?))?
                ])*
                $access:vis $field:ident: $Field:ty
            ),+ $(,)?
        }
        impl $($functions:tt)+
    ) => {
        #[derive(Debug, Default, ::serde::Serialize, ::serde::Deserialize)]
        #[serde(default)]
        $(#[$about])*
        $visibility struct $machine {
            $(
                $($(#[doc = $doc])? $(#[serde $serde])? $(#[allow $allow])? $(#[expect $expect])?)*
                $access $field: $Field,
            )+
        }

        impl $machine {
            const CORACLE_TABLES: Option<$crate::methods::Tables<Self>> = {
                #[allow(unused_imports, reason = "which trait is used depends on the field types")]
                use $crate::methods::NoTable as _;

                match $($crate::methods::FieldOf::<$Field>::IS_TABLE)|+ {
                    false => None,
                    true => Some($crate::methods::Tables::<Self>::new(
                        |_machine| {$(
                            let _table = &mut _machine.$field;
                            $crate::methods::FieldOf::<$Field>::declare_debug(_table);
                            $(
                                $(_table.declare_index(&[$(stringify!($index)),+], false);)?
                                $(_table.declare_index(&[$(stringify!($unique)),+], true);)?
                                $(_table.declare_version($version, &[$($migrate)?]);)?
                            )*
                        )+},
                        |machine| vec![$($crate::methods::FieldOf::<$Field>::as_table(&machine.$field)),+],
                    )),
                }
            };
        }

        $crate::methods! { impl $($functions)+ }
    };
    ($(#[$about:meta])* $visibility:vis struct $machine:ident { $($fields:tt)* } $($functions:tt)+) => {
        #[derive(Debug, Default, ::serde::Serialize, ::serde::Deserialize)]
        #[serde(default)]
        $(#[$about])*
        $visibility struct $machine { $($fields)* }

        $crate::methods! { $($functions)+ }
    };
    (
        impl $machine:ident {
            $(
                $(#[$($attribute:tt)*])*
                $visibility:vis fn $name:ident $parameters:tt $(-> $Result:ty)? $body:block
            )*
        }
        $(events { $($topic:literal: $Event:ty),* $(,)? })?
    ) => {
        impl $machine {
            $($crate::method! {
                @marks item [] [] [] [$([$($attribute)*])*] $parameters
                { $visibility $name [$($Result)?] $body }
            })*
        }

        const _: () = {
            #[allow(unused_imports, reason = "which trait is used depends on the machine's types")]
            use $crate::methods::{Infallible as _, NoTable as _, Unserializable as _, Untyped as _};

            impl $crate::methods::Methods for $machine {
                const NAME: &'static str = env!("CARGO_PKG_NAME");
                const VERSION: &'static str = env!("CARGO_PKG_VERSION");
                const METHODS: &'static [Option<$crate::methods::Method<Self>>] = &[
                    $($crate::method! {
                        @marks entry [] [] [] [$([$($attribute)*])*] $parameters
                        { $name [$($Result)?] }
                    },)*
                ];
                const TABLES: Option<$crate::methods::Tables<Self>> = Self::CORACLE_TABLES;

                fn events() -> Vec<(&'static str, $crate::methods::Shape)> {
                    vec![$($(
                        ($topic, $crate::methods::Typed::<$Event>(::std::marker::PhantomData).shape())
                    ),*)?]
                }

                fn save(&self, sink: &mut impl ::std::io::Write) -> ::std::result::Result<(), $crate::Error> {
                    #[allow(unused_imports, reason = "which trait is used depends on whether the state is `Debug`")]
                    use $crate::state::check::{Shown, WithDebug as _, WithoutDebug as _};
                    $crate::state::check::save(self, |state| (&Shown::new(state)).debug(), sink)
                }

                fn load(source: &mut impl ::std::io::BufRead) -> ::std::result::Result<Self, $crate::Error> {
                    $crate::state::load(source)
                }
            }
        };

        #[cfg(not(target_family = "wasm"))]
        impl $crate::testing::Machine for $machine {
            const EXPORTS: $crate::testing::Exports<Self> = $crate::testing::Exports::OF_METHODS;
        }

        $crate::export!(@by guest::methods, $machine);
    };
}

/// Expands one function of [`methods!`] to either its `item` in the `impl` block or its `entry` in the dispatch table.
#[doc(hidden)]
#[macro_export]
macro_rules! method {
    // Separates the attributes into the method kind, the doc comment, and the attributes to pass through.
    (@marks $to:ident [] $doc:tt $kept:tt [[$kind:ident(checks_first)] $($more:tt)*] $($rest:tt)*) => {
        compile_error! {
            "`checks_first` no longer exists, because every refusal is undone: delete it, or run `coracle sdk update`"
        }
    };
    (@marks $to:ident [] $doc:tt $kept:tt [[command] $($more:tt)*] $($rest:tt)*) => {
        $crate::method! { @marks $to [Command Change] $doc $kept [$($more)*] $($rest)* }
    };
    (@marks $to:ident [] $doc:tt $kept:tt [[timer] $($more:tt)*] $($rest:tt)*) => {
        $crate::method! { @marks $to [Timer Change] $doc $kept [$($more)*] $($rest)* }
    };
    (@marks $to:ident [] $doc:tt $kept:tt [[query] $($more:tt)*] $($rest:tt)*) => {
        $crate::method! { @marks $to [Query Read] $doc $kept [$($more)*] $($rest)* }
    };
    (@marks $to:ident $mark:tt [$($doc:tt)*] [$($kept:tt)*] [[doc = $line:literal] $($more:tt)*] $($rest:tt)*) => {
        $crate::method! { @marks $to $mark [$($doc)* $line] [$($kept)* #[doc = $line]] [$($more)*] $($rest)* }
    };
    (@marks $to:ident $mark:tt $doc:tt [$($kept:tt)*] [$other:tt $($more:tt)*] $($rest:tt)*) => {
        $crate::method! { @marks $to $mark $doc [$($kept)* #$other] [$($more)*] $($rest)* }
    };

    // A helper function, which has no `command`, `query` or `timer` attribute.
    (@marks item [] $doc:tt [$($kept:tt)*] [] $parameters:tt { $visibility:vis $name:ident [$($Result:ty)?] $body:block }) => {
        $($kept)* $visibility fn $name $parameters $(-> $Result)? $body
    };
    (@marks entry [] $($rest:tt)*) => { None };

    (@marks $to:ident $mark:tt $doc:tt $kept:tt [] (&mut $this:ident $(, $($parameters:tt)*)?) $function:tt) => {
        $crate::method! { @parameters [] [&mut $this] ($($($parameters)*)?) $to $mark $doc $kept $function }
    };
    (@marks $to:ident $mark:tt $doc:tt $kept:tt [] (&$this:ident $(, $($parameters:tt)*)?) $function:tt) => {
        $crate::method! { @parameters [] [&$this] ($($($parameters)*)?) $to $mark $doc $kept $function }
    };
    (@marks $($rest:tt)*) => {
        compile_error! { "the first parameter must be `&mut self`, or `&self` in a query" }
    };

    // Builds two parameter lists: one for the schema, and one for the Rust function.
    (@parameters $named:tt $written:tt () $to:ident $($rest:tt)*) => {
        $crate::method! { @$to $named [] $written $($rest)* }
    };
    (@parameters $named:tt [$($written:tt)*] ($context:ident: &Context $(,)?) $to:ident $($rest:tt)*) => {
        $crate::method! { @$to $named [$context] [$($written)*, $context: &$crate::Context] $($rest)* }
    };
    (
        @parameters [$($named:tt)*] [$($written:tt)*]
        (mut $name:ident: $Type:ty $(= $default:expr)? $(, $($more:tt)*)?) $($rest:tt)*
    ) => {
        $crate::method! {
            @parameters [$($named)* ($name $Type, $($default)?)] [$($written)*, mut $name: $Type]
            ($($($more)*)?) $($rest)*
        }
    };
    (
        @parameters [$($named:tt)*] [$($written:tt)*]
        ($name:ident: $Type:ty $(= $default:expr)? $(, $($more:tt)*)?) $($rest:tt)*
    ) => {
        $crate::method! {
            @parameters [$($named)* ($name $Type, $($default)?)] [$($written)*, $name: $Type]
            ($($($more)*)?) $($rest)*
        }
    };

    (
        @item $named:tt $context:tt [$($written:tt)*] $mark:tt $doc:tt [$($kept:tt)*]
        { $visibility:vis $name:ident [$($Result:ty)?] $body:block }
    ) => {
        $($kept)* $visibility fn $name($($written)*) $(-> $Result)? $body
    };
    (
        @entry [$(($parameter:ident $Type:ty, $($default:expr)?))*] [$($context:ident)?] $written:tt
        [$Kind:ident $Target:ident] [$($doc:tt)*] $kept:tt { $name:ident $Result:tt }
    ) => {
        Some($crate::methods::Method {
            signature: $crate::methods::Signature {
                name: $crate::methods::wire_name(stringify!($name)),
                kind: $crate::methods::Kind::$Kind,
                doc: &[$($doc),*],
                params: &[$($crate::methods::Parameter {
                    name: $crate::methods::wire_name(stringify!($parameter)),
                    shape: || $crate::methods::ordered_shape::<$Type>(),
                    is_optional: || $crate::method!(@optional $Type, $($default)?),
                    default: || $crate::method!(@default $Type, $($default)?),
                }),*],
                result: || $crate::method!(@returns $Result).success().shape(),
            },
            run: |target, call, out| {
                $(let mut $parameter: Option<$Type> = None;)*
                while let Some(_name) = call.next_name()? {
                    $(if _name == const { $crate::methods::wire_name(stringify!($parameter)) } {
                        call.read(&mut $parameter)?;
                    })*
                }
                $(let $parameter: $Type = match $parameter {
                    Some(given) => given,
                    None => $crate::method!(@absent call $parameter $($default)?),
                };)*
                let $crate::methods::Target::$Target(machine, _context) = target else {
                    return Ok(());
                };
                $(let $context = _context;)?
                let result = $crate::method!(@returns $Result).settle(Self::$name(machine, $($parameter,)* $($context)?));
                $crate::methods::Call::answer(result, out)
            },
        })
    };

    (@optional $Type:ty,) => { $crate::methods::Call::is_option::<$Type>() };
    (@optional $Type:ty, $default:expr) => { true };
    (@default $Type:ty,) => { $crate::methods::Call::is_option::<$Type>().then_some($crate::methods::Shape::Null) };
    (@default $Type:ty, $default:expr) => { $crate::methods::Omitted::<$Type>($default).json() };
    (@absent $call:ident $name:ident) => { $call.absent($crate::methods::wire_name(stringify!($name)))? };
    (@absent $call:ident $name:ident $default:expr) => { $default };
    (@returns []) => { $crate::method!(@returns [()]) };
    (@returns [$Result:ty]) => { $crate::methods::Returns::<$Result>(::std::marker::PhantomData) };
}
