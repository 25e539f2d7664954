//! Parses the five fields of crontab(5). Refuses the forms whose meaning differs between cron programs.

use std::{collections::BTreeSet, fmt, ops::RangeInclusive};

use jiff::civil::Date;

const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
const LEAP_YEAR: i16 = 2000;

/// The values of each field.
#[derive(Debug, Clone)]
pub struct Expression {
    pub(super) minutes: BTreeSet<i8>,
    pub(super) hours: BTreeSet<i8>,
    months: BTreeSet<i8>,
    /// A date matches if it has one of these days or one of the weekdays, so a `*` in one of the two is an empty set.
    days: BTreeSet<i8>,
    /// Sunday is 0.
    weekdays: BTreeSet<i8>,
}

impl Expression {
    /// # Errors
    /// Why the text is invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = match text.trim() {
            "@hourly" => "0 * * * *",
            "@daily" | "@midnight" => "0 0 * * *",
            "@weekly" => "0 0 * * 0",
            "@monthly" => "0 0 1 * *",
            "@yearly" | "@annually" => "0 0 1 1 *",
            other => other,
        };
        let [minute, hour, day, month, weekday] = Vec::from_iter(text.split_whitespace())[..]
        else {
            return Err("it needs five fields: minute, hour, day, month and weekday".into());
        };
        let weekdays = parse_field(weekday, "weekday", 0..=7, &WEEKDAYS)?;
        let mut parsed = Self {
            minutes: parse_field(minute, "minute", 0..=59, &[])?,
            hours: parse_field(hour, "hour", 0..=23, &[])?,
            months: parse_field(month, "month", 1..=12, &MONTHS)?,
            days: parse_field(day, "day", 1..=31, &[])?,
            weekdays: weekdays.iter().map(|number| number % 7).collect(),
        };
        let has_all = parsed.days.len() == 31 || parsed.weekdays.len() == 7;
        if day == "*" {
            parsed.days.clear();
        } else if weekday == "*" {
            parsed.weekdays.clear();
        } else if has_all || day.contains('*') || weekday.contains('*') {
            return Err("its day and weekday are ambiguous together; use `*` for one".into());
        }
        let has_day =
            |month: &i8| parsed.days.iter().any(|day| Date::new(LEAP_YEAR, *month, *day).is_ok());
        if parsed.weekdays.is_empty() && !parsed.months.iter().any(has_day) {
            return Err("no year has such a date".into());
        }
        Ok(parsed)
    }

    pub(super) fn matches_date(&self, date: Date) -> bool {
        self.months.contains(&date.month())
            && (self.days.contains(&date.day())
                || self.weekdays.contains(&date.weekday().to_sunday_zero_offset()))
    }

    pub(super) fn has_all_hours(&self) -> bool {
        self.hours.len() == 24
    }
}

impl fmt::Display for Expression {
    /// Writes each field as `*` for all values, `-` for none, or a list of numbers.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { minutes, hours, days, months, weekdays } = self;
        let fields = [(minutes, 60), (hours, 24), (days, 31), (months, 12), (weekdays, 7)];
        let texts = fields.map(|(values, all)| match values.len() {
            0 => "-".to_owned(),
            count if count == all => "*".to_owned(),
            _ => Vec::from_iter(values.iter().map(i8::to_string)).join(","),
        });
        f.write_str(&texts.join(" "))
    }
}

fn parse_field(
    text: &str,
    field: &str,
    limits: RangeInclusive<i8>,
    names: &[&str],
) -> Result<BTreeSet<i8>, String> {
    let lowest = *limits.start();
    let highest = *limits.end();
    let parse_value = |word: &str| {
        let named = names.iter().zip(lowest..).find(|(name, _)| name.eq_ignore_ascii_case(word));
        let value = named.map(|(_, number)| number).or_else(|| parse_digits(word));
        value
            .filter(|value| limits.contains(value))
            .ok_or_else(|| format!("the {field} must be {lowest} to {highest}, not `{word}`"))
    };
    let mut values = BTreeSet::new();
    for item in text.split(',') {
        let (range, step) = item.split_once('/').unwrap_or((item, "1"));
        let range = match range.split_once('-') {
            // Sunday is both 0 and 7, so it can end a range, as in `sat-sun`.
            Some((first, last))
                if last.eq_ignore_ascii_case("sun")
                    && names == WEEKDAYS
                    && parse_value(first)? > 0 =>
            {
                parse_value(first)?..=highest
            }
            Some((first, last)) => parse_value(first)?..=parse_value(last)?,
            None if range == "*" => limits.clone(),
            None if range == item => parse_value(range).map(|value| value..=value)?,
            None => return Err(format!("the step of `{item}` must follow `*` or a range")),
        };
        if range.is_empty() {
            return Err(format!("the range `{item}` ends before it begins"));
        }
        let count = highest - lowest + 1;
        let step = parse_digits(step).filter(|step| (1..=count).contains(step));
        let step = step.ok_or_else(|| format!("the step of `{item}` must be 1 to {count}"))?;
        values.extend(range.step_by(step.unsigned_abs().into()));
    }
    Ok(values)
}

fn parse_digits(word: &str) -> Option<i8> {
    word.parse().ok().filter(|_| word.bytes().all(|byte| byte.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    #[test]
    fn fields_become_lists() {
        for (text, expected) in [
            ("*/20\t9-17/4 * * *", "0,20,40 9,13,17 - * *"),
            ("05 0-23 */10 JAN,jun-jul *", "5 * 1,11,21,31 1,6,7 -"),
            ("0 3 13 * fri-7", "0 3 13 * 0,5,6"),
            ("0 3 * * SAT-SUN", "0 3 - * 0,6"),
            ("0 3 * * sun-sun", "0 3 - * 0"),
            ("@weekly\n", "0 0 - * 0"),
        ] {
            assert_eq!(Expression::parse(text).unwrap().to_string(), expected);
        }
    }

    #[test]
    fn invalid_and_ambiguous_expressions_are_refused() {
        for (text, expected) in [
            ("0 0 3 * * *", "five fields"),
            ("@reboot", "five fields"),
            ("60 * * * *", "0 to 59"),
            ("+1 * * * *", "0 to 59"),
            ("1, * * * *", "0 to 59"),
            ("0 0 0 * *", "1 to 31"),
            ("*/0 * * * *", "1 to 60"),
            ("*/90 * * * *", "1 to 60"),
            ("5/10 * * * *", "must follow"),
            ("0 22-2 * * *", "ends before"),
            ("0 0 */2 * mon", "ambiguous"),
            ("0 0 1 * 0-6", "ambiguous"),
            ("0 0 30 feb *", "no year"),
        ] {
            let error = Expression::parse(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 4000, rng_seed: RngSeed::Fixed(3), ..ProptestConfig::default() })]

        #[test]
        fn the_lists_of_an_accepted_text_mean_the_same(
            text in r"((\*|[1-7]|[0-3]-[4-9]|\*/[1-9]|[0-9*/,é+-]{1,5}) ){5}|\PC*"
        ) {
            if let Ok(parsed) = Expression::parse(&text) {
                let lists = parsed.to_string().replace('-', "*");
                prop_assert_eq!(Expression::parse(&lists).unwrap().to_string().replace('-', "*"), lists);
            }
        }
    }

    proptest! {
        /// The stage `fuzz` repeats this test with new input.
        #[test]
        fn any_schedule_is_refused_or_becomes_plain_lists(
            text in r"((\*|[1-7]|[0-9*/,-]{1,22}|[a-z-]{3,7})[ \t]){4,6}|@\PC{0,8}|\PC*"
        ) {
            if let Ok(parsed) = Expression::parse(&text) {
                let lists = parsed.to_string();
                prop_assert_eq!(lists.split(' ').count(), 5);
                prop_assert!(lists.chars().all(|one| "0123456789*,- ".contains(one)), "{}", lists);
            }
        }
    }
}
