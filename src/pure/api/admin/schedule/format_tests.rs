//! Tests the date formats and time zones of scheduled times.
use super::*;

/// Resolves `text` in December 2026 on a host in Berlin that also knows the zone `Asia/Tokyo`.
fn in_berlin(text: &str) -> Result<String, String> {
    let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a valid rule");
    let tokyo = |name: &str| (name == "Asia/Tokyo").then(|| TimeZone::fixed(Offset::constant(9)));
    let now = "2026-12-22T12:00:00Z".parse().expect("a valid time");
    resolve(text, now, &berlin, tokyo).map(|it| it.text()).map_err(|why| why.to_string())
}

#[test]
fn unambiguous_formats_are_accepted() {
    for text in [
        "Sun Mar  1 02:00:00 CET 2099",
        "Sun Mar  1 02:00:00 AM CET 2099",
        "Sun 01 Mar 2099 02:00:00 AM CET",
        "Sun Mar  1 02:00:00 +01 2099",
        "Sun Mar 01 02:00:00 2099 CET",
        "Sun, 01 Mar 2099 02:00:00 +0100",
        "Sun, 1 Mar 2099 02:00:00 +0100 (CET)",
        "Sunday, March 1st, 2099 at 2:00\u{202f}a.m.",
        "2099-03-01 02:00:00+01",
        "2099-03-01 02:00:00 +0100 CET",
        "2099-03-01T02:00:00,000000000+01:00",
        "2099-3-1T2:0:0+1",
        "2099/03/01 02:00",
        "2099.03.01 2am",
        "20990301 2:00",
        "20990301T020000",
        "1 Mar 2099 02:00",
        "01-MAR-2099 02:00\r",
        "02:00 1 march 2099",
    ] {
        assert_eq!(in_berlin(text).as_deref(), Ok("2099-03-01T02:00:00+01:00"), "{text}");
    }
    for (text, wanted) in [
        ("Sun Mar  1 02:00:00 UTC 2099", "2099-03-01T02:00:00+00:00"),
        ("25.03.2099 12:30 AM GMT", "2099-03-25T00:30:00+00:00"),
        ("03/25/2099 12:30pm", "2099-03-25T12:30:00+01:00"),
        ("3/3/2099", "2099-03-03T00:00:00+01:00"),
        ("Dec 24 11 PM", "2026-12-24T23:00:00+01:00"),
        ("1 Sept 2099 2:00", "2099-09-01T02:00:00+02:00"),
        ("2099-03-01T02:00[Asia/Tokyo]", "2099-03-01T02:00:00+09:00"),
        ("2099-03-01T02:00+09:00[!Asia/Tokyo]", "2099-03-01T02:00:00+09:00"),
        ("2099-03-01T02:00Z[Asia/Tokyo]", "2099-03-01T02:00:00+00:00"),
        ("2099-03-01T02:00[+03:00]", "2099-03-01T02:00:00+03:00"),
        ("2099-03-01T02:00Z[UTC]", "2099-03-01T02:00:00+00:00"),
        ("2099-03-01 02:00 Asia/Tokyo", "2099-03-01T02:00:00+09:00"),
        ("2027-10-31 02:30 CEST", "2027-10-31T02:30:00+02:00"),
        ("2027-10-31 02:30 CET", "2027-10-31T02:30:00+01:00"),
    ] {
        assert_eq!(in_berlin(text).as_deref(), Ok(wanted), "{text}");
    }
}

#[test]
fn ambiguous_or_contradictory_time_is_refused_with_the_reason() {
    for (text, reason) in [
        ("01.03.2099 02:00", "either 2099-01-03 or 2099-03-01"),
        ("Mon Mar 1 02:00 2099", "is a Sunday"),
        ("2099-03-01 02:00 IST", "time zone IST"),
        ("2099-07-01 02:00 CET", "time zone CET"),
        ("2099-03-01 02:00 UTC+3", "time zone UTC+3"),
        ("2099-03-01T02:00[Asia/Tokio]", "time zone Asia/Tokio"),
        ("2099-03-01T02:00[Asia/Tokyo][u-ca=hebrew]", "time zone"),
        ("2099-03-01T02:00+01:00[Asia/Tokyo]", "does not match"),
        ("2099-03-01 02:00 +0200 CET", "does not match"),
        ("2027-03-28 02:30", "does not exist"),
        ("2027-10-31 02:30", "occurs twice"),
        ("2099-03-01T02:00+01:00:30", "whole minutes"),
        ("Sunday 02:00", "add the date"),
    ] {
        let error = in_berlin(text).expect_err(text);
        assert!(error.contains(reason), "{text}: {error}");
    }
}

#[test]
fn no_word_is_dropped() {
    for text in [
        "tomorrow 02:00",
        "2099-03-01 02:00 sharp",
        "2099-03-01 02:00 03:00",
        "2099-03-01 02:00 +01 +02",
        "2099-03-01 02:00.5",
        "2099-03-01 14:00 AM",
        "2099-02-30 02:00",
        "12/03/25 02:00",
        "Mar 2099",
        "UTC",
        "é:é",
    ] {
        assert!(in_berlin(text).is_err(), "{text}");
    }
}
