//! Requests servers from `driver.py`, and compares the digests of members.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, bail};

/// The variable with the port of `interop/harness/control.py`.
pub(crate) const HARNESS_PORT: &str = "HARNESS_PORT";

/// How long a server may take for the answer to a four-letter word.
const PATIENCE: Duration = Duration::from_secs(20);

/// Whose server it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Kind {
    /// The binary in `$ZOOID`.
    Zooid,
    /// Apache ZooKeeper.
    Java,
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Zooid => "zooid",
            Kind::Java => "java",
        }
    }

    /// The kinds of an ensemble by their letters, like zjz.
    pub(crate) fn of_letters(letters: &str) -> Result<Vec<Kind>> {
        let kind = |letter| match letter {
            'z' => Ok(Kind::Zooid),
            'j' => Ok(Kind::Java),
            _ => bail!("{letter} in {letters}: expected z or j"),
        };
        letters.chars().map(kind).collect()
    }
}

/// A running server. Dropping it kills the process and removes its data.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) kind: Kind,
    pub(crate) port: u16,
    /// How many wrong digests it counted beyond those of the leader when it had started.
    wrong_at_start: i64,
}

impl Server {
    /// Starts a server on an empty directory.
    pub(crate) fn start(kind: Kind, cfg: &[&str], flags: &[&str]) -> Result<Server> {
        Ok(Server::create("standalone", &[kind], cfg, flags)?.remove(0))
    }

    /// Starts the members of an ensemble on empty directories. The last one leads, if it wins the
    /// election.
    pub(crate) fn ensemble(kinds: &[Kind], cfg: &[&str], flags: &[&str]) -> Result<Vec<Server>> {
        Server::create("ensemble", kinds, cfg, flags)
    }

    fn create(verb: &str, kinds: &[Kind], cfg: &[&str], flags: &[&str]) -> Result<Vec<Server>> {
        let letters: String = kinds.iter().map(|kind| &kind.name()[..1]).collect();
        let ports = control(&[&[verb, &letters], cfg, flags].concat().join(" "))?;
        let servers = kinds.iter().zip(ports.split(' ')).map(|(&kind, port)| {
            Ok(Server {
                kind,
                port: port.parse()?,
                wrong_at_start: 0,
            })
        });
        servers.collect()
    }

    /// The epoch of the ensemble, which is how many leaders it had, and whether this member leads.
    pub(crate) fn epoch(&self) -> Result<(i64, bool)> {
        let said = self.word("srvr")?;
        let zxid = said
            .lines()
            .find_map(|line| line.strip_prefix("Zxid: 0x"))
            .with_context(|| format!("srvr has no zxid: {said}"))?;
        let leads = said.lines().any(|line| line == "Mode: leader");
        Ok((i64::from_str_radix(zxid, 16)? >> 32, leads))
    }

    /// Why the members of an ensemble do not have the same tree, if they do not: each compares its
    /// digest with the leader's at every transaction and counts those that differ, and each tells
    /// its digest of every 128th. A Java leader sends some digests that are not even that of its own
    /// tree; then all members count as many.
    pub(crate) fn apart(members: &[Server]) -> Result<Option<String>> {
        let leader = members.last().context("an ensemble without members")?;
        let counted = leader.wrong_digests()?;
        if leader.kind == Kind::Zooid && counted != 0 {
            return Ok(Some(format!(
                "the leader itself counts {counted} wrong digests"
            )));
        }
        let mut told: Vec<HashMap<i64, String>> = Vec::new();
        for (at, member) in members.iter().enumerate() {
            let name = format!("member {} ({})", at + 1, member.kind.name());
            let wrong = member.wrong_digests()?;
            if wrong - member.wrong_at_start != counted {
                return Ok(Some(format!(
                    "{name} counts {wrong} wrong digests, {} of them at its start; the leader {counted}",
                    member.wrong_at_start
                )));
            }
            let digests = member.word("hash")?;
            let digest = |line: &str| {
                let (zxid, digest) = line.split_once(':')?;
                let zxid = i64::from_str_radix(zxid.trim(), 16).ok()?;
                Some((zxid, digest.trim().to_string()))
            };
            let digests: Option<HashMap<i64, String>> = digests.lines().map(digest).collect();
            told.push(digests.with_context(|| format!("{name}: no answer to hash"))?);
        }
        for (at, (member, theirs)) in members.iter().zip(&told).enumerate() {
            for (zxid, digest) in theirs {
                let other = told[..at]
                    .iter()
                    .position(|d| d.get(zxid).is_some_and(|d| d != digest));
                if let Some(other) = other {
                    return Ok(Some(format!(
                        "at zxid {zxid:#x}: digest {digest} of {} {}, {} of {} {}",
                        member.kind.name(),
                        at + 1,
                        told[other][zxid],
                        members[other].kind.name(),
                        other + 1,
                    )));
                }
            }
        }
        Ok(None)
    }

    /// How often the digest that came with a transaction was not that of the tree after it.
    fn wrong_digests(&self) -> Result<i64> {
        let said = self.word("mntr")?;
        let line = "zk_digest_mismatches_count\t";
        let count = said.lines().find_map(|said| said.strip_prefix(line));
        let count =
            count.with_context(|| format!("{} does not count digests", self.kind.name()))?;
        Ok(count.parse()?)
    }

    /// Takes the wrong digests that members count now as those that they have to count.
    pub(crate) fn excuse_digests(members: &mut [Server]) -> Result<()> {
        let leader = members.last().context("an ensemble without members")?;
        let counted = leader.wrong_digests()?;
        for member in members {
            member.wrong_at_start = member.wrong_digests()? - counted;
        }
        Ok(())
    }

    /// The answer to a four-letter word.
    fn word(&self, word: &str) -> Result<String> {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port))?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(word.as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    }

    /// Ends the server like a crash and starts it again on its data.
    pub(crate) fn crash_and_restart(&mut self) -> Result<()> {
        control(&format!("kill {}", self.port))?;
        control(&format!("start {}", self.port)).map(drop)
    }

    /// The end of the log if the server has exited, or is a member, which may have left its ensemble.
    pub(crate) fn last_words(&self) -> Option<String> {
        let log = control(&format!("log {}", self.port));
        log.ok().filter(|log| !log.is_empty())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Err(error) = control(&format!("discard {}", self.port)) {
            eprintln!("{error:#}");
        }
    }
}

/// Sends a request to the harness, and returns the value of its reply.
fn control(request: &str) -> Result<String> {
    let port: u16 = std::env::var(HARNESS_PORT)?.parse()?;
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    writeln!(stream, "{request}")?;
    let reply = std::io::read_to_string(stream)?;
    let value = reply.strip_prefix("ok ").map(String::from);
    value.with_context(|| format!("{request}: {reply}"))
}
