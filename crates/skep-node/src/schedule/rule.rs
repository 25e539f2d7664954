//! The times at which a job is due.

use jiff::{
    Span, Timestamp, ToSpan as _,
    civil::{Date, DateTime},
    tz::{AmbiguousOffset, TimeZone},
};

use super::Expression;

/// February 29 can be eight years away.
pub const SEARCHED_DAYS: usize = 8 * 366 + 2;

/// A cron expression in a time zone that needs no database.
#[derive(Debug, Clone)]
pub struct Rule {
    expression: Expression,
    zone: TimeZone,
}

impl Rule {
    /// The `zone` must follow a POSIX rule, or the scheduler would compute other times.
    pub fn new(expression: Expression, zone: TimeZone) -> Self {
        Self { expression, zone }
    }

    /// Reads the value of [`RULE_LABEL`](super::RULE_LABEL): a displayed [`Expression`], and a POSIX value of `TZ`.
    ///
    /// # Errors
    /// Why the text is invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (fields, zone) = text.rsplit_once(' ').ok_or("it has no time zone")?;
        let zone = TimeZone::posix(zone).map_err(|error| error.to_string())?;
        Ok(Self::new(Expression::parse(&fields.replace('-', "*"))?, zone))
    }

    /// Returns the last time at which the job was due, up to and including `until`.
    pub fn find_last_due(&self, until: Timestamp) -> Option<Timestamp> {
        self.list_dates(until, (-1).day())?
            .find_map(|date| self.list_times(date).filter(|due| *due <= until).max())
    }

    /// Returns the last time in the hour up to `now` at which the job was due. The scheduler makes up for no older run.
    pub fn find_recent_due(&self, now: Timestamp) -> Option<Timestamp> {
        self.find_last_due(now).filter(|due| now.duration_since(*due).as_hours() < 1)
    }

    /// Returns the first time after `after` at which the job is due.
    pub fn find_next_due(&self, after: Timestamp) -> Option<Timestamp> {
        self.list_dates(after, 1.day())?
            .find_map(|date| self.list_times(date).filter(|due| *due > after).min())
    }

    /// Begins one day before `time` in the direction of the search, because the clock may be set back across midnight.
    fn list_dates(&self, time: Timestamp, step: Span) -> Option<impl Iterator<Item = Date>> {
        let first = self.zone.to_datetime(time).date().checked_sub(step).ok()?;
        Some(
            first
                .series(step)
                .take(SEARCHED_DAYS)
                .filter(|date| self.expression.matches_date(*date)),
        )
    }

    fn list_times(&self, date: Date) -> impl Iterator<Item = Timestamp> {
        let Expression { hours, minutes, .. } = &self.expression;
        let times = hours
            .iter()
            .flat_map(move |hour| minutes.iter().map(move |minute| date.at(*hour, *minute, 0, 0)));
        times.flat_map(|time| self.resolve_time(time)).flatten()
    }

    /// A job with fixed hours runs once for a time that the clock skips or repeats. Other jobs keep their intervals.
    fn resolve_time(&self, time: DateTime) -> [Option<Timestamp>; 2] {
        let is_fixed = !self.expression.has_all_hours();
        match self.zone.to_ambiguous_timestamp(time).offset() {
            AmbiguousOffset::Unambiguous { offset } => [offset.to_timestamp(time).ok(), None],
            AmbiguousOffset::Fold { before, after } => [
                before.to_timestamp(time).ok(),
                after.to_timestamp(time).ok().filter(|_| !is_fixed),
            ],
            AmbiguousOffset::Gap { after, .. } => {
                let earlier = after.to_timestamp(time).ok().filter(|_| is_fixed);
                let change = earlier.and_then(|earlier| self.zone.following(earlier).next());
                [change.map(|change| change.timestamp()), None]
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";

    /// Changes of the clocks: by one hour, at midnight, by half an hour and by two hours. Then a leap day.
    const NIGHTS: [(&str, &str); 9] = [
        (BERLIN, "2027-03-28T01:00Z"),
        (BERLIN, "2027-10-31T01:00Z"),
        ("<-04>4<-03>,M9.1.6/24,M4.1.6/24", "2027-04-04T03:00Z"),
        ("<-04>4<-03>,M9.1.6/24,M4.1.6/24", "2027-09-05T04:00Z"),
        ("NST3:30NDT,M3.2.0,M11.1.0", "2027-11-07T04:30Z"),
        ("<+1030>-10:30<+11>-11,M10.1.0,M4.1.0", "2027-04-03T15:00Z"),
        ("<+1030>-10:30<+11>-11,M10.1.0,M4.1.0", "2027-10-02T15:30Z"),
        ("<+00>0<+02>-2,M3.5.0/1,M10.5.0/3", "2027-10-31T01:00Z"),
        ("JST-9", "2040-02-29T15:00Z"),
    ];

    /// Follows the wall clock minute by minute. A job with fixed hours sees each time of the clock once.
    fn watch_clock(rule: &Rule, start: Timestamp) -> Vec<Timestamp> {
        let Rule { expression, zone } = rule;
        let matches = |clock: DateTime| {
            expression.matches_date(clock.date())
                && expression.hours.contains(&clock.hour())
                && expression.minutes.contains(&clock.minute())
        };
        let mut seen = zone.to_datetime(start);
        let is_due = |now: &Timestamp| {
            let clock = zone.to_datetime(*now);
            let mut passed = seen.series(1.minute()).skip(1).take_while(|one| *one <= clock);
            seen = seen.max(clock);
            if expression.has_all_hours() { matches(clock) } else { passed.any(matches) }
        };
        start.series(1.minute()).skip(1).take(8 * 60).filter(is_due).collect()
    }

    #[test]
    fn a_fixed_time_runs_once_when_the_clocks_change() {
        let rule = Rule::parse(&format!("30 2 - * * {BERLIN}")).unwrap();
        for (evening, expected) in
            [("2027-03-27T22:00Z", "2027-03-28T01:00Z"), ("2027-10-30T22:00Z", "2027-10-31T00:30Z")]
        {
            let ticks = evening.parse::<Timestamp>().unwrap().series(10.minutes()).take(42);
            let runs = BTreeSet::from_iter(ticks.filter_map(|now| rule.find_recent_due(now)));
            assert_eq!(runs, [expected.parse().unwrap()].into());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(5), ..ProptestConfig::default() })]

        #[test]
        fn the_label_gives_the_times_that_the_clock_shows(
            cron in r"([0-5]?[089]|\*/[1-3]5) (\*|[0-3]|23,0-2|\*/2) (\* \* \*|\* \* [06]|1-4,29 2-9 \*|28,31 \* sat)",
            (zone, night) in prop::sample::select(&NIGHTS[..]),
            minutes in -60..180_i32,
        ) {
            let written = Rule::new(Expression::parse(&cron).unwrap(), TimeZone::posix(zone).unwrap());
            let rule = Rule::parse(&format!("{} {zone}", written.expression)).unwrap();
            let night = night.parse::<Timestamp>().unwrap();
            let times = watch_clock(&written, night - 3.hours());
            let now = night + minutes.minutes();
            let last = times.iter().rfind(|due| **due <= now && **due > now - 1.hour());
            prop_assert_eq!(rule.find_recent_due(now), last.copied());
            let next = rule.find_next_due(now).filter(|due| *due <= night + 5.hours());
            prop_assert_eq!(next, times.into_iter().find(|due| *due > now));
        }
    }
}
