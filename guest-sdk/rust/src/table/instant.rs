//! Spells a time for an index, so that it is the same in all zones and sorts in its order.

const DAY_MINUTES: i64 = 24 * 60;
/// More years than any time has. Added to a negative one, it keeps their order.
const YEARS_BACK: i64 = 1_000_000_000_000;

/// The time in UTC with nine decimals. None unless the text is in RFC 3339, with any year.
pub(super) fn spelled(text: &str) -> Option<String> {
    let (date, time) = text.split_once('T')?;
    let (date, day) = date.rsplit_once('-')?;
    let (year, month) = date.rsplit_once('-')?;
    let year = i64::from(year.parse::<i32>().ok()?);
    let (month, day) = (two_digits(month)?, two_digits(day)?);

    let (clock, zone) = time.split_at(time.find(['Z', '+', '-'])?);
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, ""));
    let (clock, second) = clock.rsplit_once(':')?;
    let second = two_digits(second)?;
    let ahead = match zone.split_at(1) {
        ("Z", "") => 0,
        ("+", offset) => minutes(offset)?,
        ("-", offset) => -minutes(offset)?,
        _ => return None,
    };

    let minute = minutes(clock)? - ahead;
    let (year, month, day) = match (minute.div_euclid(DAY_MINUTES), month, day) {
        (0, ..) => (year, month, day),
        (-1, 1, 1) => (year - 1, 12, 31),
        (-1, _, 1) => (year, month - 1, days_in(year, month - 1)),
        (-1, ..) => (year, month, day - 1),
        _ if day < days_in(year, month) => (year, month, day + 1),
        (_, 12, _) => (year + 1, 1, 1),
        _ => (year, month + 1, 1),
    };
    let minute = minute.rem_euclid(DAY_MINUTES);
    let (hour, minute) = (minute / 60, minute % 60);
    // A minus sorts before all digits, and a colon behind them.
    let year = match year {
        ..0 => format!("-{:012}", YEARS_BACK + year),
        0..=9999 => format!("{year:04}"),
        _ => format!(":{year:012}"),
    };
    Some(format!(
        "{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{fraction:0<9}Z"
    ))
}

fn two_digits(text: &str) -> Option<i64> {
    let number = text.parse::<u8>().ok()?;
    (text.len() == 2).then_some(number.into())
}

/// Reads hours and minutes of less than a day.
fn minutes(text: &str) -> Option<i64> {
    let (hour, minute) = text.split_once(':')?;
    Some(two_digits(hour)? * 60 + two_digits(minute)?).filter(|it| *it < DAY_MINUTES)
}

fn days_in(year: i64, month: i64) -> i64 {
    match month {
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}
