//! Writes batches of commands, and keeps the order of the commands for each slot. Without a cluster all keys have one slot.
//!
//! In a plain pipeline a command may get `OOM`, `LOADING`, `READONLY` or `MOVED` while the next one is executed. So the commands of a slot
//! are a transaction, which Redis admits as a whole or not at all. The commands of a refused transaction then go one by one.

use std::iter::repeat_n;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use config::{RedisServers, Secret, ServerAddress};
use futures_util::future::join_all;
use tokio::sync::Semaphore;

use super::errors::{fault, shortened};
use super::masters::{Address, Masters};
use super::pool::Pool;
use super::slots::{first_key, named_by, slot};
use super::wire::{Replies, Request, Token};
use crate::fault::{Fault, Written};
use crate::server::{NO_ANSWER, Server};

/// Most redirections in a row.
const REDIRECTIONS_MAX: u8 = 5;

pub struct WriterOptions<'a> {
    pub servers: RedisServers,
    pub database: u64,
    pub username: Option<&'a str>,
    pub password: Option<Secret>,
    pub sentinel_password: Option<Secret>,
    /// Most batches at a time.
    pub pool_size: usize,
    /// A write counts when so many replicas have it.
    pub replicas: u64,
}

pub struct Writer {
    masters: Arc<Masters>,
    permits: Semaphore,
    replicas: u64,
    replica_wait_ms: u128,
    /// Without this memory each attempt would add a copy of its batch while the replicas are away.
    lacks_replicas: AtomicBool,
}

/// The commands of one slot that have no result yet.
struct Run<'a> {
    slot: u16,
    /// Slots, and indexes into the batch.
    commands: &'a [(u16, usize)],
    is_one_by_one: bool,
    /// The node to which the key of the first command has migrated.
    importing: Option<Address>,
    redirections: u8,
}

impl Writer {
    /// `servers` is not empty.
    pub fn new(servers: &[Server], options: WriterOptions<'_>) -> Writer {
        let mut login = auth(options.username, options.password.as_ref());
        if options.database != 0 && options.servers != RedisServers::Cluster {
            login.add(&["SELECT", &options.database.to_string()]);
        }
        let pool = Pool::new(servers[0].clone(), login);
        let sentinels = Pool::new(servers[0].clone(), auth(None, options.sentinel_password.as_ref()));
        let seeds = servers.iter().map(|server| Arc::new(server.address.clone())).collect();
        Writer {
            masters: Arc::new(Masters::new(options.servers, seeds, pool, sentinels)),
            permits: Semaphore::new(options.pool_size),
            replicas: options.replicas,
            replica_wait_ms: (servers[0].limits.answer.as_millis() / 2).max(1),
            lacks_replicas: AtomicBool::new(true),
        }
    }

    pub async fn check(&self) -> Result<(), String> {
        self.masters.pool.sweep();
        self.masters.search().await.map(drop)
    }

    /// Executes each command at most once. A command is its words, of which the first is in capitals.
    pub async fn write<'a>(&self, commands: &[impl Iterator<Item = &'a [u8]> + Clone]) -> Vec<Written> {
        let _permit = self.permits.acquire().await;
        let default = match self.masters.current().await {
            Ok(address) => address,
            Err(why) => return vec![Some(Err(Fault::NoAnswer(why))); commands.len()],
        };
        let sorted = self.by_slot(commands);
        let mut runs: Vec<_> = sorted.chunk_by(|a, b| a.0 == b.0).map(Run::new).collect();
        let mut results = vec![None; commands.len()];
        while !runs.is_empty() {
            let mut nodes: Vec<(Address, Vec<Run<'_>>)> = Vec::new();
            for run in runs.drain(..) {
                let node = run.importing.clone().or_else(|| self.masters.of_slot(run.slot));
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
                asking.push(self.ask(node, request));
            }
            for (answer, (node, mut sent)) in join_all(asking).await.into_iter().zip(nodes) {
                if let Err(why) = &answer
                    && why.starts_with(NO_ANSWER)
                    && Box::pin(self.would_execute(&node, commands[sent[0].commands[0].1].clone())).await
                {
                    let fault = Err(Fault::BadQuery(format!("Redis at {node}: {why}")));
                    for run in &mut sent {
                        run.finish(repeat_n(fault.clone(), run.next().len()), &mut results);
                    }
                    continue;
                }
                self.settle(&node, answer, &mut sent, &mut results);
                runs.extend(sent.into_iter().filter(|run| !run.commands.is_empty()));
            }
        }
        results
    }

    /// True if a node admits a command to a transaction, which is then discarded. It does not while it is paused, full or read-only.
    async fn would_execute<'a>(
        &self,
        node: &ServerAddress,
        words: impl Iterator<Item = &'a [u8]> + Clone,
    ) -> bool {
        // The values may be the cause of the time-out. The check needs only their number.
        let key = first_key(words.clone());
        let words = words.enumerate().map(|(at, word)| if at == 0 || word == key { word } else { &b"0"[..] });
        // Without the right to MULTI the command would run, so an empty transaction comes first.
        for words in [None, Some(words)] {
            let mut request = Request::of(&["MULTI"]);
            words.into_iter().for_each(|words| request.add_bytes(words));
            request.add(&["DISCARD"]);
            let answer = self.masters.pool.ask(node, &request).await;
            if !answer.is_ok_and(|bytes| Replies(&bytes).all(|token| status(Some(token)).is_ok())) {
                // The connection may still be in its transaction.
                self.masters.pool.forget(node);
                return false;
            }
        }
        true
    }

    fn by_slot<'a>(&self, commands: &[impl Iterator<Item = &'a [u8]> + Clone]) -> Vec<(u16, usize)> {
        let is_cluster = self.masters.kind == RedisServers::Cluster;
        let slots = commands.iter().map(|words| if is_cluster { slot(first_key(words.clone())) } else { 0 });
        let mut sorted: Vec<_> = slots.zip(0..).collect();
        sorted.sort_unstable();
        sorted
    }

    async fn ask(&self, node: &ServerAddress, request: Request) -> Result<Vec<u8>, String> {
        if self.replicas == 0 {
            return self.masters.pool.ask(node, &request).await;
        }
        if self.lacks_replicas.load(Ordering::Relaxed) {
            self.ask_and_wait(node, Request::default()).await?;
        }
        let answer = self.ask_and_wait(node, request).await;
        self.lacks_replicas.store(answer.is_err(), Ordering::Relaxed);
        answer
    }

    async fn ask_and_wait(&self, node: &ServerAddress, mut request: Request) -> Result<Vec<u8>, String> {
        request.add(&["WAIT", &self.replicas.to_string(), &self.replica_wait_ms.to_string()]);
        let bytes = self.masters.pool.ask(node, &request).await?;
        match Replies(&bytes).last() {
            Some(Token::Text(count))
                if String::from_utf8_lossy(count).parse().unwrap_or(0) >= self.replicas =>
            {
                Ok(bytes)
            }
            Some(Token::Error(error)) => Err(shortened(error)),
            _ => Err(format!("fewer than {} replicas answer", self.replicas)),
        }
    }

    /// Notes the results in the answer of a node, and prepares the next step of each run.
    fn settle(
        &self,
        node: &Address,
        answer: Result<Vec<u8>, String>,
        runs: &mut [Run<'_>],
        results: &mut [Written],
    ) {
        let bytes = match answer {
            Ok(bytes) => bytes,
            Err(why) => {
                let fault = Fault::NoAnswer(format!("Redis at {node}: {why}"));
                runs.iter_mut().for_each(|run| run.finish([Err(fault.clone())], results));
                return self.masters.forget(node);
            }
        };
        let mut replies = Replies(&bytes);
        for run in runs {
            let Err(error) = run.read(&mut replies, results) else { continue };
            let text = String::from_utf8_lossy(error);
            let named = text.split(' ').nth(2).and_then(|address| named_by(node, address));
            let may_follow =
                self.masters.kind == RedisServers::Cluster && run.redirections < REDIRECTIONS_MAX;
            run.redirections += 1;
            match named.filter(|_| may_follow) {
                Some(owner) if text.starts_with("MOVED ") => self.masters.learn(run.slot, owner),
                _ if run.next().len() > 1 => run.is_one_by_one = true,
                Some(importing) if text.starts_with("ASK ") => run.importing = Some(Arc::new(importing)),
                _ => {
                    let fault = fault(error);
                    if matches!(fault, Fault::NoAnswer(_)) {
                        self.masters.forget(node);
                    }
                    run.finish([Err(fault)], results);
                }
            }
        }
    }
}

impl<'r> Run<'r> {
    fn new(commands: &'r [(u16, usize)]) -> Run<'r> {
        Run { slot: commands[0].0, commands, is_one_by_one: false, importing: None, redirections: 0 }
    }

    /// The commands for one round trip.
    fn next(&self) -> &'r [(u16, usize)] {
        if self.is_one_by_one { &self.commands[..1] } else { self.commands }
    }

    fn encode<'a>(&self, commands: &[impl Iterator<Item = &'a [u8]> + Clone], request: &mut Request) {
        if self.importing.is_some() {
            request.add(&["ASKING"]);
        }
        if let [(_, only)] = self.next() {
            return request.add_bytes(commands[*only].clone());
        }
        request.add(&["MULTI"]);
        self.next().iter().for_each(|(_, index)| request.add_bytes(commands[*index].clone()));
        request.add(&["EXEC"]);
    }

    /// Takes the replies to [`Run::encode`].
    ///
    /// # Errors
    /// The error of a single command, or the first one of a transaction that was not executed.
    fn read<'a>(&mut self, replies: &mut Replies<'a>, results: &mut [Written]) -> Result<(), &'a [u8]> {
        let count = self.next().len();
        replies.pass(usize::from(self.importing.take().is_some()));
        let first = status(replies.next_whole());
        if count == 1 {
            return first.map(|()| self.finish([Ok(())], results));
        }
        let mut statuses: Vec<_> = (0..count).map(|_| status(replies.next_whole())).collect();
        let mut executed = Replies(replies.0);
        let last = status(replies.next_whole());
        if executed.next() == Some(Token::Array(count as u32)) {
            statuses.fill_with(|| status(executed.next_whole()));
        // After a refused MULTI, Redis has executed or refused each command by itself.
        } else if first.is_ok() || statuses.iter().all(Result::is_err) {
            return Err(statuses.into_iter().chain([last]).find_map(Result::err).unwrap_or_default());
        }
        let last_success = statuses.iter().rposition(Result::is_ok);
        let classified = statuses.into_iter().enumerate().map(|(at, status)| match status.map_err(fault) {
            // Redis works, and a repetition would come behind later commands.
            Err(Fault::BadQuery(why)) if Some(at) < last_success => Err(Fault::BadAnswer(why)),
            other => other,
        });
        self.finish(classified, results);
        Ok(())
    }

    /// Notes the results of the first commands. The run ends if one of them has to be repeated.
    fn finish(&mut self, firsts: impl IntoIterator<Item = Result<(), Fault>>, results: &mut [Written]) {
        self.redirections = 0;
        for ((_, index), result) in self.commands.iter().zip(firsts) {
            let is_final = matches!(result, Ok(()) | Err(Fault::BadAnswer(_)));
            self.commands = self.commands.get(1..).filter(|_| is_final).unwrap_or_default();
            results[*index] = Some(result);
        }
    }
}

fn status(reply: Option<Token<'_>>) -> Result<(), &[u8]> {
    if let Some(Token::Error(error)) = reply { Err(error) } else { Ok(()) }
}

fn auth(username: Option<&str>, password: Option<&Secret>) -> Request {
    match (username, password.map(Secret::reveal)) {
        (Some(username), password) => Request::of(&["AUTH", username, password.unwrap_or_default()]),
        (None, Some(password)) => Request::of(&["AUTH", password]),
        (None, None) => Request::default(),
    }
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
            database: 0,
            username: None,
            password: None,
            sentinel_password: None,
            pool_size: 1,
            replicas: 0,
        };
        let writer = Writer::new(&Server::all(std::slice::from_ref(&node), None, limits).unwrap(), options);
        (writer, Arc::new(node))
    }

    /// Answers three commands of one slot, with one text for each round trip. A result is done (`+`), to be repeated (`r`), unknown (`?`),
    /// refused (`x`) or not sent (`-`).
    fn results(answers: &[&str]) -> String {
        let (writer, node) = writer();
        let (mut runs, mut results) = ([Run::new(&[(7, 0), (7, 1), (7, 2)])], [None, None, None]);
        for answer in answers {
            let bytes = format!("{answer}|").replace('|', "\r\n").into_bytes();
            writer.settle(&node, Ok(bytes), &mut runs, &mut results);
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
