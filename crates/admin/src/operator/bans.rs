//! Bans.

use crate::api::bans::{Banned, Bans};
use crate::api::{Listing, Page, Result};
use auth::{Ban, Kind};
use platform::Clock;
use serde_json::json;

use super::Operator;

impl Bans for Operator {
    async fn bans(&self, page: Page) -> Result<Listing<Banned>> {
        let lists = self.access_control.lists();
        let banned = |(kind, who, ban): (Kind, &str, &Ban)| Banned {
            kind: kind.word().into(),
            who: who.into(),
            by: Some(ban.by.clone()),
            reason: Some(ban.reason.clone()),
            at: Some(ban.at),
            until: ban.until,
        };
        Ok(page.of(lists.bans(now_secs()).into_iter().map(banned)))
    }

    async fn ban(&self, ban: Banned) -> Result<()> {
        let key = Ban::key(Kind::parse(&ban.kind).unwrap_or(Kind::ClientId), &ban.who);
        let ban = Ban {
            by: ban.by.unwrap_or_else(|| "user".into()),
            reason: ban.reason.unwrap_or_default(),
            at: ban.at.unwrap_or_else(now_secs),
            until: ban.until,
        };
        self.write_access(vec![(key, Some(json!(ban)))]).await
    }

    async fn unban(&self, kind: Kind, who: String) -> Result<bool> {
        let key = Ban::key(kind, &who);
        let exists =
            self.access_control.lists().bans(now_secs()).iter().any(|(k, w, _)| Ban::key(*k, w) == key);
        self.remove_access(exists, key).await
    }
}

fn now_secs() -> u64 {
    Clock::epoch().0 / 1_000
}
