//! Tests that the names in the examples of released API documentation still mean the same items.

use std::any::TypeId;

use zooid_recipes as recipes;

#[test]
fn the_names_of_released_examples_are_aliases() {
    fn is_same<A: 'static, B: 'static>() -> bool {
        TypeId::of::<A>() == TypeId::of::<B>()
    }
    assert!(is_same::<recipes::Health, recipes::ServiceHealthCheck>());
    assert!(is_same::<recipes::Latch, recipes::LeaderLatch>());
    assert!(is_same::<recipes::Names, recipes::NamingConvention>());
    assert!(is_same::<recipes::ReadWrite, recipes::ReadWriteLock>());
    assert!(is_same::<recipes::Selector, recipes::LeaderSelector>());
    assert!(is_same::<recipes::Setup, recipes::RecipeOptions>());
    let _ = (recipes::PersistentNode::keep, zooid_client::Client::again);
}
