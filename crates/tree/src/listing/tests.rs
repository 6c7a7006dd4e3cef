use super::*;
use crate::acl::AclId;
use crate::index::split;
use crate::name_sort::STEP_CHILDREN;
use crate::tree::{InsertPosition, TreeOptions};
use std::cell::Cell;
use std::collections::BTreeSet;
use zooid_proto::random::mix;
use zooid_proto::records::StatPersisted;

fn create(tree: &mut Tree, path: &str) {
    let (dir, name) = split(path).unwrap();
    let position = InsertPosition {
        parent: tree.find_dir(dir).unwrap(),
        path,
        name,
        hash: tree.hash(path),
    };
    tree.attach(position, None, AclId::OPEN, &StatPersisted::default());
}

fn delete(tree: &mut Tree, path: &str) {
    tree.detach(tree.find(path).unwrap(), path, tree.hash(path));
}

fn directory<'n>(names: impl IntoIterator<Item = &'n String>) -> Tree {
    let mut tree = Tree::new(TreeOptions::default());
    create(&mut tree, "/d");
    for name in names {
        create(&mut tree, &format!("/d/{name}"));
    }
    tree
}

fn names(count: usize) -> Vec<String> {
    (0..count as u64).map(|n| format!("{:x}", mix(n))).collect()
}

/// Lists `/d`, and calls `between` after each page.
fn list(tree: &mut Tree, mut between: impl FnMut(&mut Tree)) -> Vec<String> {
    let mut listed: Vec<String> = Vec::new();
    loop {
        let after = listed.last().map_or("", String::as_str);
        let page = tree.child_page("/d", after).unwrap();
        assert!(page.children.len() <= MAX_PAGE_CHILDREN);
        listed.extend(page.children.iter().map(|(name, _)| (*name).to_owned()));
        if !page.has_more {
            return listed;
        }
        between(tree);
    }
}

fn index_count(tree: &Tree) -> usize {
    tree.listings.indexes.lock().unwrap().len()
}

#[test]
fn pages_are_sorted_and_each_indexes_a_bounded_number_of_children() {
    const PAGE: usize = MAX_PAGE_CHILDREN;
    // Two runs take two steps to sort and two to merge. The last step also returns a page.
    let two_runs = (2 * STEP_CHILDREN, 3 + 2 * STEP_CHILDREN / PAGE);
    for (count, requests) in [(0, 1), (PAGE, 1), (PAGE + 1, 2), two_runs] {
        let mut names = names(count);
        let mut tree = directory(&names);
        assert_eq!(index_count(&tree), 0);
        names.sort();
        let mut made = 1;
        assert_eq!(list(&mut tree, |_| made += 1), names);
        assert_eq!(made, requests, "{count} children");
        assert_eq!(index_count(&tree), usize::from(count > PAGE));
        assert!(tree.child_page("/missing", "").is_none());
    }
}

#[test]
fn building_an_index_reads_each_name_a_few_times_in_bounded_steps() {
    let patterns: [fn(u64) -> String; 4] = [
        |n| format!("{:x}", mix(n)),
        |n| format!("log-{n:010}"),
        |n| format!("_c_{:016x}-lock-{n:010}", mix(n)),
        // Names that are prefixes of others, and that differ only beyond the head of their keys.
        |n| format!("{}-0123456789-{n}", mix(n) % 3),
    ];
    for pattern in patterns {
        let mut names = Vec::from_iter((0..50_000).map(pattern));
        let tree = directory(&names);
        let children = tree.children_of(tree.find("/d").unwrap());
        let (reads, mut total) = (Cell::new(0), 0);
        let name_of = |id| {
            reads.set(reads.get() + 1);
            tree.name_of(id)
        };
        let (mut directory, mut is_complete) = (IndexedDirectory::new(children.len()), false);
        while !is_complete {
            is_complete = directory.build(children, name_of);
            assert!(reads.get() <= 2 * STEP_CHILDREN, "{reads:?} in one step");
            total += reads.take();
        }
        assert!(total <= 3 * names.len(), "{total} for {}", names[0]);
        names.sort();
        let indexed = directory.index.after(b"", name_of).map(name_of);
        assert!(indexed.eq(names.iter().map(String::as_bytes)));
    }
}

#[test]
fn an_id_that_is_reused_during_the_build_is_listed_under_its_new_name() {
    let mut live = Vec::from_iter((0..30_000).map(|n| format!("log-{:010}", mix(n) >> 24)));
    let mut tree = directory(&live);
    let mut step = 0;
    while tree.child_page("/d", "").unwrap().children.is_empty() {
        for _ in 0..1500 {
            step += 1;
            let name = live.swap_remove(mix(step) as usize % live.len());
            delete(&mut tree, &format!("/d/{name}"));
            // The new names are shorter than the prefix of the old ones, and sort on both sides.
            let name = format!("{}{step}", ["a", "z"][step as usize % 2]);
            match step % 3 {
                0 => create(&mut tree, &format!("/{name}")),
                1 => {}
                _ => {
                    create(&mut tree, &format!("/d/{name}"));
                    live.push(name);
                }
            }
        }
    }
    live.sort();
    assert_eq!(list(&mut tree, |_| {}), live);
}

#[test]
fn a_surviving_child_is_listed_once_despite_concurrent_changes() {
    let mut live = names(20_000);
    let mut tree = directory(&live);
    let mut step = 1_000_000;
    // The first round builds the index, and the second uses the one that transactions maintained.
    for _ in 0..2 {
        let mut survivors: BTreeSet<String> = live.iter().cloned().collect();
        let listed = list(&mut tree, |tree| {
            for _ in 0..900 {
                step += 1;
                if mix(step).is_multiple_of(2) {
                    let name = live.swap_remove(mix(!step) as usize % live.len());
                    delete(tree, &format!("/d/{name}"));
                    survivors.remove(&name);
                } else {
                    live.push(format!("{:x}", mix(step)));
                    create(tree, &format!("/d/{}", live[live.len() - 1]));
                }
            }
        });
        assert!(listed.is_sorted_by(|a, b| a < b));
        assert!(survivors.is_subset(&listed.into_iter().collect()));
        live.sort();
        assert_eq!(list(&mut tree, |_| {}), live);
    }
}

#[test]
fn an_index_is_dropped_when_it_is_idle_or_its_directory_shrinks() {
    let names = names(3000);
    let mut tree = directory(&names);
    list(&mut tree, |_| {});
    for directory in tree.listings.indexes.get_mut().unwrap().values_mut() {
        directory.idle_changes = MIN_IDLE_CHANGES;
    }
    delete(&mut tree, &format!("/d/{}", names[0]));
    assert_eq!(index_count(&tree), 0);

    assert_eq!(list(&mut tree, |_| {}).len(), 2999);
    for name in &names[1..2500] {
        delete(&mut tree, &format!("/d/{name}"));
    }
    assert_eq!(index_count(&tree), 0);
    assert_eq!(list(&mut tree, |_| {}).len(), 500);
}

#[test]
fn a_directory_is_reported_while_its_listing_is_large() {
    for (length, quiet, large) in [(996, 800, 1000), (9996, 80, 128)] {
        let names: Vec<String> = (0..large).map(|n| format!("{n:0length$}")).collect();
        let mut tree = directory(&names[..quiet]);
        assert_eq!(tree.large_listings().next(), None);
        for name in &names[quiet..] {
            create(&mut tree, &format!("/d/{name}"));
        }
        let expected = LargeListing {
            path: "/d".to_owned(),
            children: large,
            bytes: large * (length + 4),
        };
        assert_eq!(tree.large_listings().collect::<Vec<_>>(), [expected]);
        for name in &names[large / 2..] {
            delete(&mut tree, &format!("/d/{name}"));
        }
        assert_eq!(tree.large_listings().next(), None);
    }
}

#[test]
fn cached_listings_follow_their_directories() {
    let mut live = names(MIN_CACHED_CHILDREN + 200);
    let mut tree = directory(&live);
    (0..MIN_CACHED_CHILDREN).for_each(|n| create(&mut tree, &format!("/{n}")));
    let check = |tree: &Tree, path| {
        let (node, mut expected, mut listed) = (tree.get(path).unwrap(), Vec::new(), Vec::new());
        node.write_children_once(&mut Writer::for_network(&mut expected));
        node.write_children(&mut Writer::for_network(&mut listed));
        assert!(listed == expected, "the listing of {path} is stale");
        assert_eq!(node.listing_bytes(), expected.len() - LENGTH_BYTES);
    };
    let is_cached = |tree: &Tree, path| {
        let node = tree.get(path).unwrap();
        node.cache().get(node.id).is_some()
    };
    check(&tree, "/d");
    check(&tree, "/");
    for step in 0..2000 {
        match mix(step) % 4 {
            0 => delete(&mut tree, &format!("/d/{}", live.pop().unwrap())),
            1 => delete(
                &mut tree,
                &format!("/d/{}", live.swap_remove(mix(!step) as usize % live.len())),
            ),
            _ => {
                live.push(format!(
                    "new{step:0width$}",
                    width = mix(!step) as usize % 7
                ));
                create(&mut tree, &format!("/d/{}", live[live.len() - 1]));
            }
        }
        assert!(is_cached(&tree, "/d") && is_cached(&tree, "/"));
        check(&tree, "/d");
    }
    // An ID that is reused must not inherit a listing.
    for name in live {
        delete(&mut tree, &format!("/d/{name}"));
        is_cached(&tree, "/d");
    }
    assert!(!is_cached(&tree, "/d"));
}
