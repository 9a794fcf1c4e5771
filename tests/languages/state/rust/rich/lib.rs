//! A state of all the types that work. A command is the seed of a new one, and a query asks whether it is still the same.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use coracle_guest::{Tag, Value};
use serde::{Deserialize, Serialize};

coracle_guest::machine! {
    pub struct Rich { seed: u64, data: Option<Data> }

    impl Rich {
        fn apply(&mut self, seed: u64) -> Result<(), String> {
            (self.seed, self.data) = (seed, Some(Data::of(seed)));
            Ok(())
        }

        fn query(&self, _: String) -> Result<bool, String> {
            Ok(self.data == Some(Data::of(self.seed)))
        }
    }
}

/// SplitMix64, and how many lists are open.
struct Dice(u64, u64);

impl Dice {
    fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ bits >> 31
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[(self.bits() % choices.len() as u64) as usize]
    }

    fn any<T: Random>(&mut self) -> T {
        T::random(self)
    }

    fn many<T: Random, C: FromIterator<T>>(&mut self) -> C {
        self.1 += 1;
        let count = self.bits() % 6_u64.saturating_sub(self.1).max(1);
        let items = (0..count).map(|_| self.any()).collect();
        self.1 -= 1;
        items
    }
}

trait Random {
    fn random(dice: &mut Dice) -> Self;
}

macro_rules! random {
    ($($Type:ty $([$($T:ident $(: $Bound:ident)?),+])? = |$dice:pat_param| $make:expr;)+) => {
        $(impl<$($($T: Random $(+ $Bound)?),+)?> Random for $Type {
            fn random($dice: &mut Dice) -> Self {
                $make
            }
        })+
    };
}

/// A struct whose fields are all random.
macro_rules! record {
    ($Name:ident { $($(#[$about:meta])* $field:ident: $Type:ty,)+ }) => {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        pub struct $Name { $($(#[$about])* $field: $Type,)+ }

        random! { $Name = |dice| Self { $($field: dice.any(),)+ }; }
    };
}

/// Floats that are equal if their bits are.
macro_rules! bitwise {
    ($($Name:ident $Float:ty),+) => {$(
        #[derive(Debug, Serialize, Deserialize)]
        struct $Name($Float);

        impl PartialEq for $Name {
            fn eq(&self, other: &Self) -> bool {
                self.cmp(other).is_eq()
            }
        }
        impl Eq for $Name {}
        impl PartialOrd for $Name {
            fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
                Some(self.cmp(other))
            }
        }
        impl Ord for $Name {
            fn cmp(&self, other: &Self) -> std::cmp::Ordering {
                self.0.total_cmp(&other.0)
            }
        }
        random! {
            $Name = |dice| {
                let (any, nan, infinity) = (<$Float>::from_bits(dice.bits() as _), <$Float>::NAN, <$Float>::INFINITY);
                Self(dice.pick(&[any, any, any, nan, -nan, infinity, -infinity, -0.0, 1e20, 7.038531e-26]))
            };
        }
    )+};
}

bitwise!(Single f32, Double f64);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Shape {
    Unit,
    #[serde(rename = "~#ref")]
    New(i128),
    Tuple(u8, char),
    Struct { on: bool, inner: Vec<Self> },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Internal {
    Unit,
    Floats { single: Single, double: Double },
    Keys { numbers: BTreeMap<i64, Option<Option<u8>>>, pairs: BTreeMap<(u8, bool), ()> },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Number(u64),
    Text(String),
    Point { x: Double, y: Option<Option<bool>> },
}

record!(Inner { text: String, count: u64, });
record!(Flat {
    own: u128,
    #[serde(flatten)]
    inner: Inner,
});
record!(Data {
    whole: ((u8, i64), (u128, i128)),
    floats: Vec<(Single, Double)>,
    texts: VecDeque<(String, char)>,
    options: Vec<Option<Option<Option<()>>>>,
    by_text: BTreeMap<String, Option<Value>>,
    by_number: HashMap<i128, Duration>,
    by_float: BTreeMap<Double, BTreeMap<Single, bool>>,
    by_option: BTreeMap<Option<String>, BTreeMap<Option<Option<bool>>, ()>>,
    by_shape: BTreeMap<Shape, BTreeSet<Vec<u8>>>,
    by_map: BTreeMap<BTreeMap<(u8, String), Double>, Shape>,
    internal: Vec<Internal>,
    untagged: Vec<Untagged>,
    flat: Vec<Flat>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    rare: Vec<u8>,
});

impl Data {
    pub fn of(seed: u64) -> Self {
        Dice(seed, 0).any()
    }
}

random! {
    () = |_| ();
    bool = |dice| dice.pick(&[false, true]);
    u8 = |dice| dice.bits() as u8;
    u64 = |dice| dice.bits() >> (dice.bits() % 64);
    i64 = |dice| dice.bits() as i64 >> (dice.bits() % 64);
    u128 = |dice| dice.any::<i128>() as u128;
    i128 = |dice| (i128::from(dice.bits()) << 64 | i128::from(dice.bits())) >> (dice.bits() % 128);
    char = |dice| dice.pick(&['a', '"', '\\', '\n', '\0', '\u{e4}', '\u{2028}', '\u{1f600}']);
    String = |dice| {
        let start = dice.pick(&["", "", "7", "null", "~#", "~#ref", "~#:1", "{\"~#state\":1}"]);
        start.to_owned() + &dice.many::<char, Self>()
    };
    Duration = |dice| Self::from_nanos(dice.any());
    (A, B) [A, B] = |dice| (dice.any(), dice.any());
    Option<T> [T] = |dice| (!dice.bits().is_multiple_of(3)).then(|| dice.any());
    Vec<T> [T] = |dice| dice.many();
    VecDeque<T> [T] = |dice| dice.many();
    BTreeSet<T> [T: Ord] = |dice| dice.many();
    BTreeMap<K, V> [K: Ord, V] = |dice| dice.many();
    HashMap<i128, V> [V] = |dice| dice.many();
    Shape = |dice| match dice.bits() % 4 {
        0 => Self::Unit,
        1 => Self::New(dice.any()),
        2 => Self::Tuple(dice.any(), dice.any()),
        _ => Self::Struct { on: dice.any(), inner: dice.any() },
    };
    Internal = |dice| match dice.bits() % 3 {
        0 => Self::Unit,
        1 => Self::Floats { single: dice.any(), double: dice.any() },
        _ => Self::Keys { numbers: dice.any(), pairs: dice.any() },
    };
    Untagged = |dice| match dice.bits() % 3 {
        0 => Self::Number(dice.any()),
        1 => Self::Text(dice.any()),
        _ => Self::Point { x: dice.any(), y: dice.any() },
    };
    Value = |dice| match dice.bits() % 9 {
        0 => Self::Null,
        1 => Self::Int(dice.any()),
        2 => Self::Float(dice.pick(&[1.0, 0.1, 1e20, f64::NEG_INFINITY])),
        3 => Self::Text(dice.any()),
        4 => Self::List(dice.any()),
        5 => Self::Object(dice.any()),
        6 => Self::Tagged(Tag::Set, Self::List(dice.any()).into()),
        7 => Self::Tagged(dice.pick(&[Tag::Some, Tag::Undefined]), Self::Null.into()),
        _ => Self::Tagged(Tag::Decimal, Self::Text("1.50".into()).into()),
    };
}
