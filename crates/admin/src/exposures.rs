//! Alarms about shipped defaults that admit unauthenticated clients (ADR 0073). They are warnings: the node stays ready.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use config::Exposure;
use node::Node;
use serde_json::json;

use crate::state::Admin;

/// The name prefix of the alarms about insecure defaults.
pub const ALARM: &str = "open_access/";

/// The alarm about a login from another host with the default password.
pub const PUBLIC_PASSWORD_ALARM: &str = "open_access/public_password";

/// Interval between two checks whether such a password has changed.
const PASSWORD_CHECK_EVERY: Duration = Duration::from_secs(1);

pub fn alarm_name(exposure: &Exposure) -> String {
    format!("{ALARM}{}", exposure.name)
}

/// Updates the alarms whenever the settings change. An alarm that an operator has cleared returns only if its text changes.
pub async fn maintain_alarms(node: Arc<Node>) {
    let (mut settings, mut before) = (node.live_settings(), Vec::<Exposure>::new());
    loop {
        let now = settings.borrow_and_update().exposures();
        for ended in before.iter().filter(|old| now.iter().all(|new| new.name != old.name)) {
            node.alarms().deactivate(&alarm_name(ended));
        }
        for new in now.iter().filter(|new| !before.contains(new)) {
            node.alarms().update(&alarm_name(new), json!({"cause": new.name}), new.text.clone());
        }
        before = now;
        if settings.changed().await.is_err() {
            return;
        }
    }
}

/// Raises the alarm about the default password. It ends when the user has another password, or is removed.
pub fn report_public_password(admin: &Arc<Admin>, user: &str, from: IpAddr) {
    if !admin.users_with_public_password.lock().insert(user.to_owned()) {
        return;
    }
    let text = format!(
        "The dashboard user {user} has logged in from {from} with the password `public`, as everybody in a private network \
         can. Set another one: emqx_ctl admins passwd {user} NEW"
    );
    admin.node.alarms().update(PUBLIC_PASSWORD_ALARM, json!({"cause": "public_password", "user": user}), text);
    let (admin, user, credential) = (admin.clone(), user.to_owned(), admin.accounts.session_digest("", user));
    tokio::spawn(async move {
        while admin.accounts.session_digest("", &user) == credential {
            tokio::time::sleep(PASSWORD_CHECK_EVERY).await;
        }
        let mut users = admin.users_with_public_password.lock();
        users.remove(&user);
        if users.is_empty() {
            admin.node.alarms().deactivate(PUBLIC_PASSWORD_ALARM);
        }
    });
}
