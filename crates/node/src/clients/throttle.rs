//! Rate-limits new connections with a token bucket and a drop probability that rises while the
//! bucket is empty (`BlueThrottle` in Java, `zookeeper.connection_throttle_*`).

use zooid_config::ThrottleSettings;

/// The connection rate limiter.
#[derive(Debug)]
pub struct ConnectionThrottle {
    settings: ThrottleSettings,
    tokens: i64,
    filled_ms: i64,
    frozen_ms: i64,
    drop: f64,
    random: u64,
}

impl ConnectionThrottle {
    /// Creates a full bucket. `seed` determines which handshakes are dropped at random.
    pub fn new(settings: ThrottleSettings, seed: u64, now_ms: i64) -> ConnectionThrottle {
        let tokens = settings.tokens;
        let random = seed | 1;
        ConnectionThrottle {
            settings,
            tokens,
            filled_ms: now_ms,
            frozen_ms: now_ms,
            drop: 0.0,
            random,
        }
    }

    /// Takes the tokens for a handshake. Returns `false` if the handshake must be rejected.
    pub fn admit(&mut self, renews: bool, now_ms: i64) -> bool {
        let settings = &self.settings;
        if settings.tokens == 0 {
            return true;
        }
        let need = if renews {
            settings.renew_session
        } else {
            settings.new_session
        };
        let passed = now_ms - self.filled_ms;
        if passed > settings.fill_time_ms {
            let refill = passed.saturating_mul(settings.fill_count) / settings.fill_time_ms.max(1);
            self.tokens = self.tokens.saturating_add(refill).clamp(0, settings.tokens);
            self.filled_ms = now_ms;
        }
        if self.drops_at_random(now_ms) || self.tokens < need {
            return false;
        }
        self.tokens -= need;
        true
    }

    /// The number of tokens needed to fill the bucket.
    pub fn deficit(&self) -> i64 {
        self.settings.tokens - self.tokens
    }

    /// The current drop probability, from 0 to 1.
    pub fn drop_probability(&self) -> f64 {
        self.drop
    }

    fn drops_at_random(&mut self, now_ms: i64) -> bool {
        let settings = &self.settings;
        let Some(freeze_ms) = settings.freeze_time_ms else {
            return false;
        };
        if now_ms - self.frozen_ms > freeze_ms {
            let used = settings.tokens - self.tokens;
            let slack = (settings.tokens as f64 * settings.decrease_ratio).round() as i64;
            if used == settings.tokens {
                self.drop = (self.drop + settings.drop_increase).min(1.0);
            } else if used <= slack {
                self.drop = (self.drop - settings.drop_decrease).max(0.0);
            }
            self.frozen_ms = now_ms;
        }
        // xorshift64, which is random enough for load shedding.
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        ((self.random >> 11) as f64 / (1u64 << 53) as f64) < self.drop
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_bucket_refuses_until_it_is_filled() {
        let settings = ThrottleSettings {
            tokens: 3,
            fill_time_ms: 100,
            fill_count: 1,
            renew_session: 2,
            ..ThrottleSettings::default()
        };
        let mut throttle = ConnectionThrottle::new(settings, 1, 0);
        assert!(throttle.admit(true, 0) && throttle.admit(false, 0));
        assert!(
            !throttle.admit(false, 100),
            "the time of a filling must have passed"
        );
        assert!(throttle.admit(false, 101));
        assert!(!throttle.admit(true, 101));
    }

    #[test]
    fn an_empty_bucket_makes_refusals_likely() {
        let settings = ThrottleSettings {
            tokens: 1,
            fill_time_ms: i64::MAX,
            freeze_time_ms: Some(0),
            drop_increase: 1.0,
            ..ThrottleSettings::default()
        };
        let mut throttle = ConnectionThrottle::new(settings, 1, 0);
        assert!(throttle.admit(false, 1));
        assert!(!throttle.admit(false, 2));
        assert_eq!(throttle.drop, 1.0);
    }

    #[test]
    fn no_tokens_mean_no_limit() {
        let mut throttle = ConnectionThrottle::new(ThrottleSettings::default(), 1, 0);
        assert!((0..1000).all(|_| throttle.admit(false, 0)));
    }
}
