//! Completes one member's log from the others, which may have kept what it has purged or never received.

use zooid_backup::PointInTime;

use crate::query::{Query, QuerySummary, Record};

/// The result of a query.
#[derive(Debug, Default)]
pub struct Answer {
    /// The records, in order.
    pub records: Vec<Record>,
    /// What is known about them.
    pub summary: QuerySummary,
}

/// Sends a query to the members until one answers, skipping those with the given indexes. Also returns its index.
pub type AskMembers<'a> = &'a mut dyn FnMut(&Query, &[usize]) -> anyhow::Result<(usize, Answer)>;

/// Answers a query from `count` members. A log keeps only the gaps that all of them have.
///
/// # Errors
/// No member answers the query.
pub fn ask_members(query: &Query, count: usize, ask: AskMembers<'_>) -> anyhow::Result<Answer> {
    ask_others(query, &[], count, ask)
}

fn ask_others(
    query: &Query,
    asked: &[usize],
    count: usize,
    ask: AskMembers<'_>,
) -> anyhow::Result<Answer> {
    let (
        member,
        Answer {
            records,
            mut summary,
        },
    ) = ask(query, asked)?;
    let asked = [asked, &[member]].concat();
    let Query::Log {
        since, max_count, ..
    } = query
    else {
        return Ok(Answer { records, summary });
    };
    let mut part = |from: PointInTime, upto: i64| {
        let mut query = query.clone();
        if let Query::Log { since, until, .. } = &mut query {
            (*since, *until) = (from, PointInTime::Zxid(upto));
        }
        (asked.len() < count).then(|| ask_others(&query, &asked, count, ask).ok())?
    };
    let mut merged = Vec::new();
    for record in records {
        if let Record::Gap { after, upto } = record
            && let Some(found) = part(PointInTime::Zxid(after), upto)
            && found
                .summary
                .history_start
                .is_none_or(|start| start.zxid < upto)
        {
            merged.extend(found.summary.history_start.map(|start| Record::Gap {
                after,
                upto: start.zxid,
            }));
            merged.extend(found.records);
            summary.absorb(&found.summary);
        } else {
            merged.push(record);
        }
    }
    let is_full = summary.omitted > 0 || max_count.is_some_and(|count| merged.len() >= count);
    if let Some(start) = summary.history_start.filter(|_| !is_full)
        && let Some(found) = part(*since, start.zxid)
        && found
            .summary
            .history_start
            .is_none_or(|other| other.zxid < start.zxid)
    {
        // The range of the part may end after that of the query.
        merged.splice(
            ..0,
            found
                .records
                .into_iter()
                .filter(|record| query.covers(record)),
        );
        summary.absorb(&found.summary);
        summary.history_start = found.summary.history_start;
    }
    Ok(Answer {
        records: merged,
        summary,
    })
}

impl QuerySummary {
    fn absorb(&mut self, part: &QuerySummary) {
        self.omitted += part.omitted;
        self.has_hidden_nodes |= part.has_hidden_nodes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::LoggedTransaction;
    use crate::sources::HistoryStart;

    /// Each member has the transactions 1 to 9 that its text lists.
    fn log(members: &[&str]) -> String {
        let mut ask = |query: &Query, skipped: &[usize]| {
            let Query::Log {
                since: PointInTime::Zxid(since),
                until: PointInTime::Zxid(until),
                ..
            } = *query
            else {
                unreachable!("only logs are asked for");
            };
            let member = (0..).find(|it| !skipped.contains(it)).unwrap();
            let own = members[member].bytes().map(|digit| i64::from(digit - b'0'));
            let (mut answer, mut last) = (Answer::default(), own.clone().next().unwrap() - 1);
            answer.summary.history_start = (last > since).then_some(HistoryStart {
                zxid: last,
                time_ms: None,
            });
            for zxid in own {
                if zxid > last + 1 && last < until && zxid > since + 1 {
                    answer.records.push(Record::Gap {
                        after: last.max(since),
                        upto: (zxid - 1).min(until),
                    });
                }
                let found = LoggedTransaction {
                    zxid,
                    time_ms: 0,
                    session: 0,
                    client: None,
                    operation: String::new(),
                    nodes: Vec::new(),
                };
                answer
                    .records
                    .extend((since < zxid && zxid <= until).then_some(Record::Transaction(found)));
                last = zxid;
            }
            Ok((member, answer))
        };
        let (since, until) = (PointInTime::Zxid(0), PointInTime::Zxid(9));
        let query = Query::Log {
            path: "/".to_owned(),
            is_recursive: true,
            since,
            until,
            max_count: None,
            only_deletions: false,
        };
        let answer = ask_members(&query, members.len(), &mut ask).unwrap();
        let text = answer.records.iter().map(|record| match record {
            Record::Transaction(found) => found.zxid.to_string(),
            _ => "-".to_owned(),
        });
        answer
            .summary
            .history_start
            .map(|_| "<".to_owned())
            .into_iter()
            .chain(text)
            .collect()
    }

    #[test]
    fn a_log_has_what_any_member_has() {
        assert_eq!(log(&["789", "123456789"]), "123456789");
        assert_eq!(log(&["789", "89", "3456789"]), "<3456789");
        assert_eq!(log(&["1289", "56789", "1236789"]), "123-56789");
        assert_eq!(log(&["1289"]), "12-89");
    }
}
