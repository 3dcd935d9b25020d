//! Writes batches of Redis commands, and keeps their order within each hash slot. Without a cluster all keys share one slot.
//!
//! In a plain pipeline a command may get `OOM`, `LOADING`, `READONLY` or `MOVED` while the next command is executed. So the
//! commands of a slot form a transaction, which Redis accepts or refuses as a whole. If it is refused, its commands are sent
//! one by one.

use std::iter::repeat_n;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use config::{RedisServers, Secret, ServerAddress};
use futures_util::future::join_all;
use tokio::sync::Semaphore;

use super::connection::Login;
use super::errors::{classify_error, safe_error_text};
use super::masters::{Address, MasterLocator};
use super::pool::Pool;
use super::slots::{Redirect, first_key, hash_slot};
use super::wire::{Replies, Request, Token};
use crate::fault::{Fault, ItemWriteResult};
use crate::server::{NO_ANSWER, Server};

/// Maximum number of consecutive cluster redirections.
const REDIRECTIONS_MAX: u8 = 5;

pub struct WriterOptions {
    pub servers: RedisServers,
    pub login: Login,
    pub sentinel_password: Option<Secret>,
    /// Maximum number of concurrent batches.
    pub pool_size: usize,
    /// Number of replicas that must confirm a write (`WAIT`) before it counts as done.
    pub replicas: u64,
}

pub struct Writer {
    masters: Arc<MasterLocator>,
    permits: Semaphore,
    replicas: u64,
    replica_wait_ms: u128,
    /// True if the last `WAIT` failed. The replicas are then checked before the next write, because otherwise each retry
    /// would write its batch again.
    lacks_replicas: AtomicBool,
}

/// The commands of one slot that have no result yet.
struct SlotCommands<'a> {
    slot: u16,
    /// The hash slot and the batch index of each command.
    commands: &'a [(u16, usize)],
    is_one_by_one: bool,
    /// The node to which the key of the first command has migrated.
    importing: Option<Address>,
    redirections: u8,
}

impl Writer {
    /// `servers` is not empty.
    pub fn new(servers: &[Server], options: WriterOptions) -> Writer {
        let pool = Pool::new(servers[0].clone(), options.login.for_servers(&options.servers));
        let sentinels =
            Pool::new(servers[0].clone(), Login { password: options.sentinel_password, ..Login::default() });
        let seeds = servers.iter().map(|server| Arc::new(server.address.clone())).collect();
        Writer {
            masters: Arc::new(MasterLocator::new(options.servers, seeds, pool, sentinels)),
            permits: Semaphore::new(options.pool_size),
            replicas: options.replicas,
            replica_wait_ms: (servers[0].limits.answer.as_millis() / 2).max(1),
            lacks_replicas: AtomicBool::new(true),
        }
    }

    pub async fn check(&self) -> Result<(), String> {
        self.masters.pool.remove_closed();
        self.masters.find_master().await.map(drop)
    }

    /// Executes each command at most once. A command is a sequence of words, of which the first is its name in upper case.
    pub async fn write<'a>(&self, commands: &[impl Iterator<Item = &'a [u8]> + Clone]) -> Vec<ItemWriteResult> {
        let _permit = self.permits.acquire().await;
        let default = match self.masters.current_master().await {
            Ok(address) => address,
            Err(why) => return vec![Some(Err(Fault::NoAnswer(why))); commands.len()],
        };
        let sorted = self.sort_by_slot(commands);
        let mut runs: Vec<_> = sorted.chunk_by(|a, b| a.0 == b.0).map(SlotCommands::new).collect();
        let mut results = vec![None; commands.len()];
        while !runs.is_empty() {
            let mut nodes: Vec<(Address, Vec<SlotCommands<'_>>)> = Vec::new();
            for run in runs.drain(..) {
                let node = run.importing.clone().or_else(|| self.masters.slot_owner(run.slot));
                let node = node.unwrap_or_else(|| default.clone());
                match nodes.iter_mut().find(|(other, _)| *other == node) {
                    Some((_, sent)) => sent.push(run),
                    None => nodes.push((node, vec![run])),
                }
            }
            let mut asking = Vec::new();
            for (node, sent) in &nodes {
                let mut request = Request::default();
                sent.iter().for_each(|run| run.encode(commands, &mut request));
                asking.push(self.send_request(node, request));
            }
            for (answer, (node, mut sent)) in join_all(asking).await.into_iter().zip(nodes) {
                if let Err(why) = &answer
                    && why.starts_with(NO_ANSWER)
                    && Box::pin(self.would_execute(&node, commands[sent[0].commands[0].1].clone())).await
                {
                    let fault = Err(Fault::BadQuery(format!("Redis at {node}: {why}")));
                    for run in &mut sent {
                        run.record_results(repeat_n(fault.clone(), run.next_commands().len()), &mut results);
                    }
                    continue;
                }
                self.handle_replies(&node, answer, &mut sent, &mut results);
                runs.extend(sent.into_iter().filter(|run| !run.commands.is_empty()));
            }
        }
        results
    }

    /// Tests whether a node would execute a command, by queuing it in a transaction that is then discarded. A paused, full
    /// or read-only node refuses to queue it.
    async fn would_execute<'a>(&self, node: &ServerAddress, words: impl Iterator<Item = &'a [u8]> + Clone) -> bool {
        // Replace the values by dummies: they may have caused the timeout, and the check needs only their count.
        let key = first_key(words.clone());
        let words = words.enumerate().map(|(at, word)| if at == 0 || word == key { word } else { &b"0"[..] });
        // Test an empty transaction first: without permission for MULTI, the command would really be executed.
        for words in [None, Some(words)] {
            let mut request = Request::from_command(&["MULTI"]);
            words.into_iter().for_each(|words| request.add_bytes(words));
            request.add(&["DISCARD"]);
            let answer = self.masters.pool.send_request(node, &request).await;
            if !answer.is_ok_and(|bytes| Replies(&bytes).first_error().is_none()) {
                // The connection may still be in its transaction.
                self.masters.pool.close_idle_connections(node);
                return false;
            }
        }
        true
    }

    fn sort_by_slot<'a>(&self, commands: &[impl Iterator<Item = &'a [u8]> + Clone]) -> Vec<(u16, usize)> {
        let is_cluster = self.masters.kind == RedisServers::Cluster;
        let slots = commands.iter().map(|words| if is_cluster { hash_slot(first_key(words.clone())) } else { 0 });
        let mut sorted: Vec<_> = slots.zip(0..).collect();
        sorted.sort_unstable();
        sorted
    }

    async fn send_request(&self, node: &ServerAddress, request: Request) -> Result<Vec<u8>, String> {
        if self.replicas == 0 {
            return self.masters.pool.send_request(node, &request).await;
        }
        if self.lacks_replicas.load(Ordering::Relaxed) {
            self.send_and_wait_for_replicas(node, Request::default()).await?;
        }
        let answer = self.send_and_wait_for_replicas(node, request).await;
        self.lacks_replicas.store(answer.is_err(), Ordering::Relaxed);
        answer
    }

    async fn send_and_wait_for_replicas(&self, node: &ServerAddress, mut request: Request) -> Result<Vec<u8>, String> {
        request.add(&["WAIT", &self.replicas.to_string(), &self.replica_wait_ms.to_string()]);
        let bytes = self.masters.pool.send_request(node, &request).await?;
        match Replies(&bytes).last() {
            Some(Token::Integer(count)) if u64::try_from(count).is_ok_and(|count| count >= self.replicas) => Ok(bytes),
            Some(Token::Error(error)) => Err(safe_error_text(error)),
            _ => Err(format!("fewer than {} replicas answer", self.replicas)),
        }
    }

    /// Records the results from a node's replies, and prepares the next step for the commands of each slot.
    fn handle_replies(
        &self,
        node: &Address,
        answer: Result<Vec<u8>, String>,
        runs: &mut [SlotCommands<'_>],
        results: &mut [ItemWriteResult],
    ) {
        let bytes = match answer {
            Ok(bytes) => bytes,
            Err(why) => {
                let fault = Fault::NoAnswer(format!("Redis at {node}: {why}"));
                runs.iter_mut().for_each(|run| run.record_results([Err(fault.clone())], results));
                return self.masters.forget_master(node);
            }
        };
        let mut replies = Replies(&bytes);
        for run in runs {
            let Err(error) = run.read_replies(&mut replies, results) else { continue };
            let redirect = Redirect::parse(node, &String::from_utf8_lossy(error));
            let may_follow = self.masters.kind == RedisServers::Cluster && run.redirections < REDIRECTIONS_MAX;
            run.redirections += 1;
            match redirect.filter(|_| may_follow) {
                Some(Redirect::Moved(owner)) => self.masters.record_slot_owner(run.slot, owner),
                _ if run.next_commands().len() > 1 => run.is_one_by_one = true,
                Some(Redirect::Ask(importing)) => run.importing = Some(Arc::new(importing)),
                _ => {
                    let fault = classify_error(error);
                    if matches!(fault, Fault::NoAnswer(_)) {
                        self.masters.forget_master(node);
                    }
                    run.record_results([Err(fault)], results);
                }
            }
        }
    }
}

impl<'r> SlotCommands<'r> {
    fn new(commands: &'r [(u16, usize)]) -> SlotCommands<'r> {
        SlotCommands { slot: commands[0].0, commands, is_one_by_one: false, importing: None, redirections: 0 }
    }

    /// Returns the commands to send in the next round trip.
    fn next_commands(&self) -> &'r [(u16, usize)] {
        if self.is_one_by_one { &self.commands[..1] } else { self.commands }
    }

    fn encode<'a>(&self, commands: &[impl Iterator<Item = &'a [u8]> + Clone], request: &mut Request) {
        if self.importing.is_some() {
            request.add(&["ASKING"]);
        }
        if let [(_, only)] = self.next_commands() {
            return request.add_bytes(commands[*only].clone());
        }
        request.add(&["MULTI"]);
        self.next_commands().iter().for_each(|(_, index)| request.add_bytes(commands[*index].clone()));
        request.add(&["EXEC"]);
    }

    /// Reads the replies to the commands that [`SlotCommands::encode`] has written.
    ///
    /// # Errors
    /// The error of a single command, or the first one of a transaction that was not executed.
    fn read_replies<'a>(&mut self, replies: &mut Replies<'a>, results: &mut [ItemWriteResult]) -> Result<(), &'a [u8]> {
        let count = self.next_commands().len();
        replies.skip_replies(usize::from(self.importing.take().is_some()));
        let first = reply_status(replies.next_reply());
        if count == 1 {
            return first.map(|()| self.record_results([Ok(())], results));
        }
        let mut statuses: Vec<_> = (0..count).map(|_| reply_status(replies.next_reply())).collect();
        let mut executed = Replies(replies.0);
        let last = reply_status(replies.next_reply());
        if executed.next() == Some(Token::Array(count as u32)) {
            statuses.fill_with(|| reply_status(executed.next_reply()));
        // If Redis has refused MULTI, it has executed or refused each command separately, so the batch fails only if all
        // commands did.
        } else if first.is_ok() || statuses.iter().all(Result::is_err) {
            return Err(statuses.into_iter().chain([last]).find_map(Result::err).unwrap_or_default());
        }
        let last_success = statuses.iter().rposition(Result::is_ok);
        let classified = statuses.into_iter().enumerate().map(|(at, status)| match status.map_err(classify_error) {
            // A later command has succeeded, so Redis works and a retry would break the order. Treat the error as final.
            Err(Fault::BadQuery(why)) if Some(at) < last_success => Err(Fault::BadAnswer(why)),
            other => other,
        });
        self.record_results(classified, results);
        Ok(())
    }

    /// Records the results of the first commands. If one must be retried, the slot's remaining commands are not sent.
    fn record_results(&mut self, firsts: impl IntoIterator<Item = Result<(), Fault>>, results: &mut [ItemWriteResult]) {
        self.redirections = 0;
        for ((_, index), result) in self.commands.iter().zip(firsts) {
            let is_final = matches!(result, Ok(()) | Err(Fault::BadAnswer(_)));
            self.commands = self.commands.get(1..).filter(|_| is_final).unwrap_or_default();
            results[*index] = Some(result);
        }
    }
}

fn reply_status(reply: Option<Token<'_>>) -> Result<(), &[u8]> {
    if let Some(Token::Error(error)) = reply { Err(error) } else { Ok(()) }
}

#[cfg(test)]
mod fuzz;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::server::TimeLimits;

    /// Returns a writer for a cluster, and the address of its node. Nothing connects to it.
    pub fn writer() -> (Writer, Address) {
        let node = ServerAddress { host: "a".into(), port: 1 };
        let limits = TimeLimits { connect: Duration::ZERO, answer: Duration::ZERO };
        let options = WriterOptions {
            servers: RedisServers::Cluster,
            login: Login::default(),
            sentinel_password: None,
            pool_size: 1,
            replicas: 0,
        };
        let writer = Writer::new(&Server::for_addresses(std::slice::from_ref(&node), None, limits).unwrap(), options);
        (writer, Arc::new(node))
    }

    /// Answers three commands of one slot, with one text for each round trip. A result is done (`+`), to be repeated (`r`), unknown (`?`),
    /// refused (`x`) or not sent (`-`).
    fn results(answers: &[&str]) -> String {
        let (writer, node) = writer();
        let (mut runs, mut results) = ([SlotCommands::new(&[(7, 0), (7, 1), (7, 2)])], [None, None, None]);
        for answer in answers {
            let bytes = format!("{answer}|").replace('|', "\r\n").into_bytes();
            writer.handle_replies(&node, Ok(bytes), &mut runs, &mut results);
        }
        assert!(runs[0].commands.is_empty(), "{answers:?}");
        String::from_iter(results.map(|result| match result {
            Some(Ok(())) => '+',
            Some(Err(Fault::NoAnswer(_))) => 'r',
            Some(Err(Fault::BadQuery(_))) => '?',
            Some(Err(Fault::BadAnswer(_))) => 'x',
            None => '-',
        }))
    }

    fn aborted(error: &str) -> String {
        format!("+OK|+QUEUED|{error}|+QUEUED|-EXECABORT")
    }

    fn executed(replies: &str) -> String {
        format!("+OK|+QUEUED|+QUEUED|+QUEUED|*3|{replies}")
    }

    #[test]
    fn no_command_overtakes_one_that_has_to_be_repeated() {
        for error in ["-OOM full", "-LOADING wait", "-READONLY replica", "-TRYAGAIN later"] {
            assert_eq!(results(&[&aborted(error), ":1", error]), "+r-");
        }
        assert_eq!(results(&[&aborted("-NOPERM"), ":1", "-NOPERM"]), "+?-");
        assert_eq!(results(&[&aborted("-CROSSSLOT"), ":1", "-CROSSSLOT", ":1"]), "+x+");
    }

    #[test]
    fn executed_commands_are_not_repeated() {
        assert_eq!(results(&[&executed("*1|-inner|-WRONGTYPE|$-1")]), "+x+");
        assert_eq!(results(&[&executed("-ODD|:1|-ODD")]), "x+?");
        assert_eq!(results(&["-NOPERM multi|:1|-WRONGTYPE|:2|-NOPERM exec"]), "+x+");
    }

    #[test]
    fn redirections_are_followed_but_not_for_ever() {
        let (moved, ask) = ("-MOVED 7 b:2", "-ASK 7 b:2");
        assert_eq!(results(&[&aborted(moved), &executed(":1|:2|:3")]), "+++");
        assert_eq!(results(&[&aborted(ask), ":1", ask, "+OK|-WRONGTYPE", ":1"]), "+x+");
        assert_eq!(results(&[&aborted(ask), moved, moved, moved, moved, moved]), "r--");
    }
}
