//! Simulates the lock-like recipes. Each party repeatedly acquires a hold in every mode, then
//! releases or drops it.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use zooid_client::Client;
use zooid_recipes::{
    Error, Hold, LeaderLatch, LeaderSelector, MultiLock, Mutex, NamingConvention, ReadWriteLock,
    RecipeOptions, Semaphore,
};

use crate::simulated::judge::{Judge, Share};
use crate::simulated::world::{Dice, World};
use crate::simulated::{sweep, sweep_steps};

const PATH: &str = "/recipes/one";

/// How a party acquires a hold.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Ask {
    /// Waits indefinitely.
    Wait,
    /// Does not wait.
    Now,
    /// Waits with a timeout.
    Within(Duration),
}

type Taken<'a> = Pin<Box<dyn Future<Output = Result<Option<Hold>, Error>> + Send + 'a>>;
/// Acquires a hold of the recipe under test. [`Share::Some`] requests shared access if the recipe
/// offers it.
type Take = for<'a> fn(&'a Client, RecipeOptions, Share, Ask) -> Taken<'a>;

/// The holding rules of a recipe.
#[derive(Clone, Copy)]
struct Rules {
    /// The maximum number of concurrent holders.
    limit: usize,
    shares: &'static [Share],
    names: &'static [NamingConvention],
    /// The parents of the recipe's nodes.
    places: &'static [&'static str],
    take: Take,
}

/// One holder at a time.
const ALONE: Rules = Rules {
    limit: 1,
    shares: &[Share::Exclusive],
    names: &NamingConvention::ALL,
    places: &[PATH],
    take: |_, _, _, _| unreachable!("each recipe has its own"),
};

/// Runs several parties that contend for the hold.
async fn contend(world: Arc<World>, rules: Rules) {
    let mut dice = Dice::new(!world.seed);
    let setup = RecipeOptions::default().names(dice.of(rules.names));
    let judge = Judge::new(&world, rules.limit);
    let mut parties = JoinSet::new();
    for party in 0..2 + dice.below(4) as usize {
        parties.spawn(take_turns(
            world.clone(),
            judge.clone(),
            party,
            setup.clone(),
            rules,
        ));
    }
    // Keep the sessions alive until the judge has checked for leaked nodes.
    let mut clients = Vec::new();
    while let Some(client) = parties.join_next().await {
        clients.push(client.expect("no party fails"));
    }
    for place in rules.places {
        judge.is_clean(place).await;
    }
}

/// Injects one fault at one message of the first party. The seed selects both.
async fn each_step(world: Arc<World>, rules: Rules) {
    let round = world.round();
    let setup = RecipeOptions::default().names(rules.names[round as usize % rules.names.len()]);
    let judge = Judge::new(&world, rules.limit);
    world.plan();
    let mut parties = JoinSet::new();
    for party in 0..3 {
        let (world, judge, setup) = (world.clone(), judge.clone(), setup.clone());
        parties.spawn(async move {
            let mut dice = Dice::new(round << 32 | party as u64);
            let mut client = match party {
                0 => world.begin_steps().await,
                _ => world.connect(party).await,
            };
            for share in rules.shares.iter().cycle().take(3) {
                let hold = loop {
                    match (rules.take)(&client, setup.clone(), *share, Ask::Wait).await {
                        Ok(hold) => break hold.expect("it waits for it"),
                        Err(error) if error.is_session_ended() => {
                            world.note(format_args!("{party}: {error}"));
                            client = client.renew_session().await.expect("there is a server");
                        }
                        Err(error) => panic!("{party}: {error}"),
                    }
                };
                work(&judge, party, &client, *share, hold, &mut dice).await;
            }
            if party == 0 {
                // Allow time for dropped holds to be deleted in the background.
                sleep(Duration::from_secs(1)).await;
                world.end_steps();
            }
            client
        });
    }
    let clients = parties.join_all().await;
    for place in rules.places {
        judge.is_clean(place).await;
    }
    drop(clients);
}

async fn take_turns(
    world: Arc<World>,
    judge: Arc<Judge>,
    party: usize,
    setup: RecipeOptions,
    rules: Rules,
) -> Client {
    let mut dice = Dice::new(world.seed ^ (party as u64 + 1) << 32);
    let mut client = world.connect(party).await;
    while !judge.is_served(party) {
        if client.state().is_final() {
            client = world.connect(party).await;
        }
        let ask = match dice.below(4) {
            _ if world.is_calm() => Ask::Wait,
            0 => Ask::Now,
            1 => Ask::Within(dice.within(Duration::from_secs(8))),
            _ => Ask::Wait,
        };
        let share = dice.of(rules.shares);
        let taking = (rules.take)(&client, setup.clone(), share, ask);
        // Some parties cancel their request.
        let max_wait = match dice.once_in(4) && !world.is_calm() {
            true => dice.within(Duration::from_secs(4)),
            false => Duration::from_secs(3600),
        };
        let Ok(taken) = timeout(max_wait, taking).await else {
            world.note(format_args!("{party} gives up"));
            continue;
        };
        match taken {
            Ok(Some(hold)) => work(&judge, party, &client, share, hold, &mut dice).await,
            Ok(None) => world.note(format_args!("{party} does not wait")),
            Err(error) => {
                world.note(format_args!("{party}: {error}"));
                assert!(error.is_session_ended(), "{party}: {error}");
            }
        }
        sleep(dice.within(Duration::from_millis(500))).await;
    }
    client
}

async fn work(
    judge: &Arc<Judge>,
    party: usize,
    client: &Client,
    share: Share,
    mut hold: Hold,
    dice: &mut Dice,
) {
    let world = &judge.world;
    works(judge, party, share, &hold, dice).await;
    if dice.once_in(20) && !world.is_calm() {
        world.note(format_args!("another client deletes the node of {party}"));
        let _ = client.delete(hold.path(), None).await;
    }
    // Only writers can step down.
    if dice.once_in(3) && hold.step_down().await.is_ok() && hold.is_lost().is_none() {
        works(judge, party, Share::Some, &hold, dice).await;
    }
    if dice.once_in(3) {
        return drop(hold);
    }
    if let Err(error) = hold.release().await {
        panic!("{party} cannot give it back: {error}");
    }
}

async fn works(judge: &Arc<Judge>, party: usize, share: Share, hold: &Hold, dice: &mut Dice) {
    let world = &judge.world;
    let _inside = judge.enter(party, share, hold.fence());
    let most = match dice.once_in(5) {
        _ if world.is_calm() => 100,
        true => 20_000,
        false => 500,
    };
    tokio::select! {
        biased;
        why = hold.lost() => world.note(format_args!("{party} must stop: {why}")),
        () = sleep(dice.within(Duration::from_millis(most))) => {}
    }
}

/// Dispatches to a recipe's blocking, non-blocking or timed acquire method.
macro_rules! ask {
    ($recipe:expr, $ask:ident, $wait:ident, $now:ident, $within:ident) => {
        Box::pin(async move {
            let recipe = $recipe;
            match $ask {
                Ask::Wait => recipe.$wait().await.map(Some),
                Ask::Now => recipe.$now().await,
                Ask::Within(limit) => recipe.$within(limit).await,
            }
        })
    };
}

const MUTEX: Rules = Rules {
    take: |client, setup, _, how| {
        let mutex = Mutex::with(client, PATH, setup);
        ask!(mutex, how, lock, try_lock, lock_within)
    },
    ..ALONE
};

#[test]
fn mutex() {
    sweep(60, |world| contend(world, MUTEX));
}

#[test]
fn mutex_at_each_step() {
    sweep_steps("mutex", |world| each_step(world, MUTEX));
}

const SEVERAL: Rules = Rules {
    places: &[PATH, "/recipes/two"],
    take: |client, setup, _, how| {
        Box::pin(async move {
            let locks = MultiLock::with(client, ["/recipes/two", PATH], setup);
            let holds = match how {
                Ask::Wait => locks.lock().await.map(Some),
                Ask::Now => locks.try_lock().await,
                Ask::Within(limit) => locks.lock_within(limit).await,
            };
            // The judge tracks only one of the holds.
            Ok(holds?.map(|holds| holds.into_each().remove(0)))
        })
    },
    ..ALONE
};

#[test]
fn several() {
    sweep(20, |world| contend(world, SEVERAL));
}

#[test]
fn several_at_each_step() {
    sweep_steps("several", |world| each_step(world, SEVERAL));
}

const LATCH: Rules = Rules {
    take: |client, setup, _, how| {
        Box::pin(async move {
            let latch = LeaderLatch::with(client, PATH, setup.data("one"));
            match how {
                Ask::Wait => latch.lead().await.map(Some),
                Ask::Now => latch.lead_within(Duration::ZERO).await,
                Ask::Within(limit) => latch.lead_within(limit).await,
            }
        })
    },
    ..ALONE
};

#[test]
fn latch() {
    sweep(20, |world| contend(world, LATCH));
}

#[test]
fn latch_at_each_step() {
    sweep_steps("latch", |world| each_step(world, LATCH));
}

const SELECTOR: Rules = Rules {
    take: |client, setup, _, how| {
        Box::pin(async move {
            let selector = LeaderSelector::with(client, PATH, "one", setup);
            match how {
                Ask::Wait => selector.lead().await.map(Some),
                Ask::Now => selector.lead_within(Duration::ZERO).await,
                Ask::Within(limit) => selector.lead_within(limit).await,
            }
        })
    },
    ..ALONE
};

#[test]
fn selector() {
    sweep(5, |world| contend(world, SELECTOR));
}

#[test]
fn selector_at_each_step() {
    sweep_steps("selector", |world| each_step(world, SELECTOR));
}

const READ_WRITE: Rules = Rules {
    limit: usize::MAX,
    shares: &[Share::Exclusive, Share::Some, Share::Some],
    take: |client, setup, share, how| {
        Box::pin(async move {
            let lock = ReadWriteLock::with(client, PATH, setup);
            let side = match share {
                Share::Exclusive => lock.write(),
                Share::Some => lock.read(),
            };
            match how {
                Ask::Wait => side.lock().await.map(Some),
                Ask::Now => side.try_lock().await,
                Ask::Within(limit) => side.lock_within(limit).await,
            }
        })
    },
    ..ALONE
};

#[test]
fn read_write() {
    sweep(40, |world| contend(world, READ_WRITE));
}

#[test]
fn read_write_at_each_step() {
    sweep_steps("read_write", |world| each_step(world, READ_WRITE));
}

const SEMAPHORE: Rules = Rules {
    limit: 2,
    shares: &[Share::Some],
    names: &[NamingConvention::Curator, NamingConvention::Kazoo],
    places: &[
        PATH,
        "/recipes/one/leases",
        "/recipes/one/locks",
        "/recipes/one-__lock__",
    ],
    take: |client, setup, _, how| {
        let semaphore = Semaphore::with(client, PATH, 2, setup);
        ask!(semaphore, how, acquire, try_acquire, acquire_within)
    },
};

#[test]
fn semaphore() {
    sweep(40, |world| contend(world, SEMAPHORE));
}

#[test]
fn semaphore_at_each_step() {
    sweep_steps("semaphore", |world| each_step(world, SEMAPHORE));
}
