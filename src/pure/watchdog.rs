//! Computes the timing of the watchdog that backs up the guard: its timeout, when it is fed, and
//! how long before a reset PostgreSQL must stop. The configuration and arithmetic follow Patroni.
//!
//! The daemon and the simulator both use these values, but only the daemon has a kernel device.
use super::cluster::{Millis, NEVER};
use super::config;
use super::consensus::lease::{MARGIN_MS, renew_every_with_watchdog};
use super::problem::{Problem, problem};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Off,
    /// The watchdog is used if it works.
    Automatic,
    /// This node becomes the leader only with a working watchdog.
    Required,
}

impl Mode {
    pub fn of(config: &config::Watchdog) -> Mode {
        match config.mode.as_str() {
            "automatic" | "auto" => Mode::Automatic,
            "required" | "require" => Mode::Required,
            _ => Mode::Off,
        }
    }
}

/// The action to take on an open device when the lease deadline changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A renewal was acknowledged, so the countdown restarts.
    Feed,
    /// The cluster is paused, so the host must not be reset.
    Close,
    /// The lease is lost, so the countdown continues until PostgreSQL is down.
    Leave,
}

/// Returns the action for the new lease deadline.
pub fn step(deadline: Option<Millis>) -> Step {
    match deadline {
        None => Step::Leave,
        Some(NEVER) => Step::Close,
        Some(_) => Step::Feed,
    }
}

/// Time allowed for one renewal round trip, in ms.
const RENEWAL_MS: Millis = 500;
/// Time for the guard to stop PostgreSQL and for the daemon to close the device, in ms.
const STOP_MS: Millis = 1_500;

/// The shortest `ttl`, in seconds, that leaves time for the renewals and the stop.
const SHORTEST_TTL_S: u64 = 5;

/// The shortest `ttl`, in seconds, for which the default margin results in a valid timeout.
const SHORTEST_AUTOMATIC_TTL_S: u64 = 8;

/// Returns the shortest timeout in ms that spares a healthy host: three renewals and an orderly
/// stop.
fn least_ms(ttl_ms: Millis) -> Millis {
    3 * renew_every_with_watchdog(ttl_ms) + RENEWAL_MS + STOP_MS
}

/// Checks that the timeout suffices for a healthy host and expires before the lease does (WD-10).
///
/// # Errors
/// Returns an error that states the violated limit and its values.
fn check_timeout(timeout_s: i64, ttl_ms: Millis) -> Result<(), Problem> {
    let least_ms = least_ms(ttl_ms);
    let timeout_ms = in_ms(timeout_s);
    let most_ms = ttl_ms.saturating_sub(MARGIN_MS);
    if least_ms > most_ms {
        return Err(problem!(
            "watchdog.mode: a ttl of {ttl_ms} ms is too short for a watchdog; set a ttl of \
             {SHORTEST_TTL_S} s or more, or set the mode to `off`"
        ));
    }
    if timeout_ms < least_ms || timeout_ms > most_ms {
        return Err(problem!(
            "watchdog.safety_margin: a ttl of {ttl_ms} ms results in a timeout of {timeout_s} s, \
             but the timeout must be from {least_ms} to {most_ms} ms; change safety_margin or \
             increase ttl"
        ));
    }
    Ok(())
}

fn in_ms(timeout_s: i64) -> Millis {
    u64::try_from(timeout_s).unwrap_or(0) * 1000
}

/// Default safety margin in seconds. With a short `ttl`, it is a third of `ttl`, rounded up.
const MARGIN_S_MAX: i64 = 5;

/// Returns the seconds without a renewal after which the host is reset, which is ttl −
/// safety_margin. A margin of −1 means ttl / 2, and `None` selects the default margin.
fn timeout_s(ttl_ms: Millis, safety_margin_s: Option<i64>) -> i64 {
    let ttl_s = (ttl_ms / 1000) as i64;
    match safety_margin_s {
        Some(margin_s) if margin_s < 0 => ttl_s / 2,
        Some(margin_s) => ttl_s - margin_s,
        None => ttl_s - MARGIN_S_MAX.min((ttl_s + 2) / 3),
    }
}

/// Returns the timeout in seconds that the configuration requests. If the device is required and no
/// margin is set, the margin shrinks as needed to fit a short `ttl`.
fn requested_s(config: &config::Watchdog, ttl_ms: Millis) -> i64 {
    let seconds = timeout_s(ttl_ms, config.safety_margin_s);
    match (Mode::of(config), config.safety_margin_s) {
        (Mode::Required, None) => seconds.max(least_ms(ttl_ms).div_ceil(1000).cast_signed()),
        _ => seconds,
    }
}

/// The countdown of an open device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Countdown {
    /// The `ttl` that applies to the countdown, in ms.
    pub ttl_ms: Millis,
    /// The time without a renewal after which the host is reset, in seconds.
    pub timeout_s: i64,
}

impl Countdown {
    /// Returns the countdown that the configuration requests.
    ///
    /// # Errors
    /// Returns an error, with the values, if `ttl` or the margin leaves no time for a renewal.
    pub fn new(config: &config::Watchdog, ttl_ms: Millis) -> Result<Countdown, Problem> {
        let timeout_s = requested_s(config, ttl_ms);
        let is_default = Mode::of(config) == Mode::Automatic && config.safety_margin_s.is_none();
        match check_timeout(timeout_s, ttl_ms) {
            // The operator has set no margin, so its limits would explain nothing.
            Err(_) if is_default && ttl_ms < SHORTEST_AUTOMATIC_TTL_S * 1000 => {
                Err(problem!("needs ttl >= {SHORTEST_AUTOMATIC_TTL_S}"))
            }
            checked => checked.map(|()| Countdown { ttl_ms, timeout_s }),
        }
    }

    pub fn timeout_ms(&self) -> Millis {
        in_ms(self.timeout_s)
    }

    /// Returns true if the timeout expires before a lease of this `ttl` and spares a healthy host.
    pub fn fits(&self, ttl_ms: Millis) -> bool {
        check_timeout(self.timeout_s, ttl_ms).is_ok()
    }

    /// Returns false if the device must be closed because its timeout could not be adjusted to fit
    /// `ttl`. A required device always stays open.
    pub fn may_stay_open(&self, config: &config::Watchdog) -> bool {
        Mode::of(config) == Mode::Required || self.fits(self.ttl_ms)
    }

    /// Returns the watchdog timeout in seconds to use when `requested_s` was requested and the
    /// device set `took_s`. A timeout longer than requested could outlast the lease, so in that
    /// case the shorter of `took_s` and the current timeout is kept.
    pub fn effective_s(&self, requested_s: i64, took_s: i64) -> i64 {
        if took_s <= requested_s { took_s } else { took_s.min(self.timeout_s) }
    }

    /// Returns the timeout in seconds to use if the device is fed now, under a lease with this
    /// deadline. A late acknowledgment, for example after a freeze, leaves less than the full
    /// timeout. Returns `None` if no time is left, in which case the device is not fed.
    pub fn remaining_s(&self, deadline: Millis, now: Millis) -> Option<i64> {
        let lease_end = deadline + MARGIN_MS + self.reserve_ms();
        let left_s = (lease_end.saturating_sub(now) / 1000).cast_signed();
        Some(self.timeout_s.min(left_s)).filter(|seconds| *seconds > 0)
    }

    /// Returns how much earlier than the lease requires PostgreSQL must be stopped, in ms, so that
    /// the device can be closed in time.
    pub fn reserve_ms(&self) -> Millis {
        (self.ttl_ms + STOP_MS).saturating_sub(MARGIN_MS + self.timeout_ms())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Dynamic;
    use crate::consensus::lease::HeldLease;

    fn required(safety_margin_s: Option<i64>) -> config::Watchdog {
        config::Watchdog { mode: "required".into(), safety_margin_s, ..Default::default() }
    }

    /// Spec: WD-1.
    #[test]
    fn timeout_is_ttl_minus_safety_margin() {
        assert_eq!(timeout_s(20_000, Some(5)), 15);
        assert_eq!(timeout_s(30_000, Some(-1)), 15);
        assert_eq!(timeout_s(6_000, Some(5)), 1);
        assert_eq!(
            (timeout_s(30_000, None), timeout_s(6_000, None)),
            (25, 4),
            "the default margin"
        );
    }

    /// A `ttl` of six seconds with a margin of five would reset healthy hosts.
    /// Spec: WD-1, WD-10.
    #[test]
    fn timeout_out_of_range_is_rejected_with_limits() {
        let refused = check_timeout(timeout_s(6_000, Some(5)), 6_000)
            .expect_err("a timeout of one second is too short");
        assert!(refused.says("6000 ms") && refused.says("4250"), "{refused}");
        assert_eq!(check_timeout(timeout_s(6_000, Some(1)), 6_000), Ok(()));
        assert_eq!(check_timeout(timeout_s(30_000, Some(5)), 30_000), Ok(()));
        for ttl_ms in [8_000, 10_000, 15_000, 20_000, 30_000, 300_000] {
            assert_eq!(check_timeout(timeout_s(ttl_ms, None), ttl_ms), Ok(()), "{ttl_ms}");
        }
        let required = required(None);
        assert_eq!((requested_s(&required, 6_000), requested_s(&required, 30_000)), (5, 25));
        let ttl_ms = Dynamic::default().ttl_ms;
        assert_eq!(
            check_timeout(requested_s(&required, ttl_ms), ttl_ms),
            Ok(()),
            "the default ttl"
        );
        let (shortest_ms, too_short_ms) = (SHORTEST_TTL_S * 1000, SHORTEST_TTL_S * 1000 - 1000);
        assert_eq!(check_timeout(requested_s(&required, shortest_ms), shortest_ms), Ok(()));
        let refused = check_timeout(requested_s(&required, too_short_ms), too_short_ms);
        assert!(refused.expect_err("the ttl is too short").says("set a ttl of 5 s or more"));
        let automatic = config::Watchdog { mode: "automatic".into(), ..required };
        for ttl_ms in [ttl_ms, 7_000] {
            assert!(
                check_timeout(requested_s(&automatic, ttl_ms), ttl_ms).is_err(),
                "automatic mode runs without the device"
            );
        }
        assert!(
            check_timeout(timeout_s(30_000, Some(0)), 30_000).is_err(),
            "the reset would come later than the guard's stop"
        );
    }

    /// When the majority is lost, PostgreSQL is stopped and the device is closed before it resets a
    /// healthy host.
    /// Spec: WD-10.
    #[test]
    fn guard_stops_postgres_before_watchdog_reset() {
        for ttl_ms in [10_000, 15_000, 20_000, 30_000, 300_000] {
            let countdown =
                Countdown::new(&required(None), ttl_ms).expect("the ttl is long enough");
            let mut held = HeldLease::new(1, 7);
            held.reserve_ms = countdown.reserve_ms();
            let (serial, nonce) = held.renewal(50_000, ttl_ms);
            assert!(held.acknowledged(1, serial, nonce, ttl_ms));
            let resets_at = 50_000 + countdown.timeout_ms();
            assert_eq!(held.deadline(), Some(resets_at - STOP_MS), "ttl {ttl_ms}");
        }
    }

    #[test]
    fn default_settings_name_the_shortest_ttl() {
        let automatic = config::Watchdog { mode: "automatic".into(), ..required(None) };
        for ttl_ms in [2_000, Dynamic::default().ttl_ms, 7_000] {
            assert_eq!(Countdown::new(&automatic, ttl_ms), Err("needs ttl >= 8".into()));
        }
        assert!((8..=60).all(|ttl_s| Countdown::new(&automatic, ttl_s * 1000).is_ok()));
    }

    /// Both limits are inclusive.
    #[test]
    fn timeout_at_limit_is_accepted() {
        assert_eq!((least_ms(8_004), check_timeout(5, 8_004)), (5_000, Ok(())));
        assert_eq!(check_timeout(20, 20_000 + MARGIN_MS), Ok(()));
        let refused = check_timeout(4, 4_320).expect_err("only 3,620 ms is in range");
        assert!(refused.says("watchdog.safety_margin") && refused.says("from 3620 to 3620 ms"));
    }

    #[test]
    fn mode_accepts_short_and_long_names() {
        let modes = ["auto", "automatic", "require", "required", "off"];
        let known = modes.map(|mode| {
            Mode::of(&config::Watchdog { mode: mode.into(), ..config::Watchdog::default() })
        });
        let (automatic, required) = (Mode::Automatic, Mode::Required);
        assert_eq!(known, [automatic, automatic, required, required, Mode::Off]);
    }

    /// A timeout that suits a long lease outlasts a short lease.
    /// Spec: WD-10.
    #[test]
    fn device_with_unsuitable_timeout_stays_open_only_if_required() {
        let countdown = Countdown::new(&required(None), 30_000).expect("the ttl is long enough");
        assert!(countdown.fits(30_000) && !countdown.fits(10_000));
        let automatic = config::Watchdog { mode: "automatic".into(), ..required(None) };
        let stays = |ttl_ms, section: &config::Watchdog| {
            Countdown { ttl_ms, ..countdown }.may_stay_open(section)
        };
        assert!(stays(30_000, &automatic) && !stays(10_000, &automatic));
        assert!(stays(10_000, &required(None)));
    }

    #[test]
    fn longer_device_timeout_does_not_extend_countdown() {
        let countdown = Countdown { ttl_ms: 30_000, timeout_s: 22 };
        assert_eq!(
            [18, 20, 21, 24].map(|took_s| countdown.effective_s(20, took_s)),
            [18, 20, 21, 22]
        );
    }

    /// The full timeout would extend beyond the lease.
    #[test]
    fn late_acknowledgment_feeds_for_remaining_lease_time() {
        let countdown = Countdown::new(&required(None), 30_000).expect("the ttl is long enough");
        let deadline = 90_000 - MARGIN_MS - countdown.reserve_ms();
        let remaining = [60_000, 80_100, 89_000, 89_001, 95_000];
        let remaining = remaining.map(|now| countdown.remaining_s(deadline, now));
        assert_eq!(remaining, [Some(25), Some(9), Some(1), None, None]);
    }

    /// Spec: WD-12.
    #[test]
    fn device_is_fed_on_renewal_and_closed_on_pause() {
        let steps = [Some(7), Some(NEVER), None].map(step);
        assert_eq!(steps, [Step::Feed, Step::Close, Step::Leave]);
    }
}
