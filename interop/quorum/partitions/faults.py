"""The faults. Each is done to an ensemble under load, and says whether the ensemble behaved while it lasted; what clients
saw is judged afterwards."""

import functools
import signal
import time
from pathlib import Path

from harness.expect import eventually, note, require
from harness.server import AGAINST_JAVA

from . import history
from .cluster import fill_disk, free_disk, set_clock

HOUR_S = 3600
DETECT_S = 5
"""For how long a fault lasts that must be noticed: longer than syncLimit."""


class Scene:
    """An ensemble, its clients, dice."""

    def __init__(self, cluster, crowd, dice):
        self.cluster, self.crowd, self.dice = cluster, crowd, dice
        self.ensemble, self.network = cluster.ensemble, cluster.network
        self.is_recovered = True

    @property
    def members(self):
        return self.ensemble.members

    @functools.cached_property
    def final_history(self):
        """Stops the load."""
        self.crowd.end()
        return self.crowd.history()

    @functools.cached_property
    def final_trees(self):
        """Stops the load."""
        self.crowd.end()
        self.ensemble.wait_ready()
        return [history.tree(member) for member in self.members]

    def leader(self):
        return self.ensemble.wait_ready()

    def followers(self):
        leader = self.leader()
        return [member for member in self.members if member is not leader]

    def others(self, *without):
        return [member for member in self.members if member not in without]

    def a_follower(self):
        return self.dice.choice(self.followers())

    def new_leader(self, among):
        return eventually(lambda: self.cluster.leader_among(among),
                          lambda: "one of %s leads: %s" % (among, self.ensemble.state()))

    def go_on(self, *members, count=40):
        """Clients of each of these members, or any client, get that many more writes acknowledged."""
        goals = {group: self.crowd.acknowledged(*group) + count for group in [(member,) for member in members] or [()]}
        eventually(lambda: all(self.crowd.acknowledged(*group) >= goal for group, goal in goals.items()),
                   lambda: "all of %s acknowledge writes: %s" % (members or "them", self.ensemble.state()))

    def last(self, seconds):
        """The fault stays for that long: its length is part of it, nothing is waited for."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.crowd.check()
            time.sleep(0.02)


def inject(scene, fault):
    """Runs a fault, and waits until the clients of all members write again."""
    require(scene.is_recovered, "the ensemble did not recover from an earlier fault")
    scene.is_recovered = False
    scene.crowd.next_round()
    scene.go_on(*scene.members, count=5)
    try:
        fault(scene)
    finally:
        hit = scene.network.heal()
    require(hit != 0, "the fault did not hit a single packet")
    start = time.monotonic()
    scene.leader()
    scene.go_on(*scene.members, count=5)
    scene.is_recovered = True
    note("%s: %srecovered in %.1f s" % (fault.__name__, "%d packets hit, " % hit if hit else "", time.monotonic() - start))


def leader_isolated(scene):
    """The leader reaches nobody: the others elect, it answers no more."""
    old = scene.leader()
    rest = scene.others(old)
    scene.network.split([old.sid])
    scene.new_leader(rest)
    scene.go_on(*rest)
    eventually(lambda: old.mode() != "leader", "%r gives up" % old)


def follower_isolated(scene):
    lost = scene.a_follower()
    scene.network.split([lost.sid])
    eventually(lambda: lost.mode() is None, "%r no longer serves" % lost)
    scene.go_on(*scene.others(lost))


def minority_with_the_leader(scene):
    """Five members: the leader and one more on the small side."""
    old = scene.leader()
    small = [old, scene.dice.choice(scene.others(old))]
    large = scene.others(*small)
    scene.network.split([member.sid for member in small])
    scene.new_leader(large)
    scene.go_on(*large)
    eventually(lambda: all(member.mode() is None for member in small), "%s no longer serve" % small)


def minority_of_followers(scene):
    small = scene.dice.sample(scene.followers(), 2)
    scene.network.split([member.sid for member in small])
    eventually(lambda: all(member.mode() is None for member in small), "%s no longer serve" % small)
    scene.go_on(*scene.others(*small))


def no_majority(scene):
    """Everybody alone: nobody serves, until the network is back."""
    for member in scene.members:
        scene.network.split([member.sid])
    eventually(lambda: all(member.mode() is None for member in scene.members),
               lambda: "nobody serves: %s" % scene.ensemble.state())


def leader_cannot_receive(scene):
    """One way: what others send does not reach the leader."""
    old = scene.leader()
    for other in scene.others(old):
        scene.network.drop(other.sid, old.sid)
    scene.new_leader(scene.others(old))
    scene.go_on(*scene.others(old))


def leader_cannot_send(scene):
    """One way: what the leader sends reaches nobody."""
    old = scene.leader()
    for other in scene.others(old):
        scene.network.drop(old.sid, other.sid)
    scene.new_leader(scene.others(old))
    scene.go_on(*scene.others(old))


def follower_cannot_receive(scene):
    deaf = scene.a_follower()
    for other in scene.others(deaf):
        scene.network.drop(other.sid, deaf.sid)
    eventually(lambda: deaf.mode() is None, "%r no longer serves" % deaf)
    scene.go_on(*scene.others(deaf))


def broken_link(scene):
    """Leader and one follower do not reach each other, all others reach both: writes go on, or come back with it."""
    leader = scene.leader()
    other = scene.dice.choice(scene.others(leader))
    scene.network.cut(leader.sid, other.sid)
    scene.last(DETECT_S)
    if len(scene.members) > 3:
        scene.go_on()


def random_loss(scene):
    """A tenth of what members send to each other, and of what clients send them."""
    for member in scene.members:
        scene.network.lose(member.sid, 10, clients=True)
    scene.last(DETECT_S)


def leader_on_a_lossy_link(scene):
    """Nearly half of what is sent to the leader is lost."""
    scene.network.lose(scene.leader().sid, 45)
    scene.last(DETECT_S)


def throttled_links(scene):
    """All that the leader sends, to members and clients, through 100 kbit/s for each follower, what one of these sends
    through as much."""
    scene.network.throttle(scene.leader().sid, 100 * (len(scene.members) - 1))
    scene.network.throttle(scene.a_follower().sid, 100)
    scene.last(DETECT_S)
    scene.go_on(count=5)


def leader_killed(scene):
    old = scene.leader()
    old.kill()
    scene.new_leader(scene.others(old))
    scene.go_on(*scene.others(old))
    scene.cluster.start(old)


def follower_killed(scene):
    lost = scene.a_follower()
    lost.kill()
    scene.go_on(*scene.others(lost))
    scene.cluster.start(lost)


def all_killed(scene):
    for member in scene.members:
        member.kill()
    for member in scene.dice.sample(scene.members, len(scene.members)):
        scene.cluster.start(member)


def leader_stopped(scene):
    """As an operator does it."""
    old = scene.leader()
    old.stop()
    scene.new_leader(scene.others(old))
    scene.go_on(*scene.others(old))
    scene.cluster.start(old)


def leader_paused(scene, extra_s=0):
    """SIGSTOP, for longer than the others wait; afterwards it believes that it leads."""
    old = scene.leader()
    old.pause()
    try:
        scene.new_leader(scene.others(old))
        scene.go_on(*scene.others(old))
        scene.last(extra_s)
    finally:
        old.resume()


def follower_paused(scene):
    slow = scene.a_follower()
    slow.pause()
    try:
        scene.last(DETECT_S)
        scene.go_on(*scene.others(slow))
    finally:
        slow.resume()


def majority_paused(scene):
    """Too few are left, and the leader is among them."""
    slow = scene.dice.sample(scene.followers(), len(scene.members) // 2 + 1 - (len(scene.members) % 2 == 0))
    for member in slow:
        member.pause()
    try:
        scene.last(DETECT_S)
    finally:
        for member in slow:
            member.resume()


def full_disk(scene, victim):
    """The others continue. With room again, and restarted, the member is back."""
    since = victim.log_size()
    # Without its reserve, the member has no room at once.
    Path(victim.data, "zooid.reserve").unlink(missing_ok=True)
    fill_disk(victim)
    if AGAINST_JAVA:
        # Its process stays, and serves no more or answers with errors.
        scene.go_on(*scene.others(victim))
    else:
        eventually(lambda: victim.ended() or "the log is paused" in victim.log(since), "%r stops writing" % victim)
        # A write that is under way when the disk fills still fails.
        if victim.ended():
            code = victim.process.returncode
            require(code > 0 and code != 101, "%r ended with %d: %s" % (victim, code, victim.log_tail()))
            require("No space left" in victim.log(), "%r does not say why it ended: %s" % (victim, victim.log_tail()))
        else:
            scene.go_on(*scene.others(victim))
        victim.kill()
        scene.new_leader(scene.others(victim))
        scene.go_on(*scene.others(victim))
    victim.kill()
    free_disk(victim)
    scene.cluster.start(victim)


def followers_disk_is_full(scene):
    full_disk(scene, scene.a_follower())


def leaders_disk_is_full(scene):
    full_disk(scene, scene.leader())


def clock_skew(scene):
    """All with clocks of their own; the leader's jumps an hour ahead, a follower's an hour back, while they run; then
    the leader is killed, and one with another clock leads."""
    for member in scene.members:
        scene.leader()
        member.kill()
        scene.cluster.start(member, own_clock=True)
    old = scene.leader()
    behind = scene.dice.choice(scene.others(old))
    set_clock(old, HOUR_S)
    set_clock(behind, -HOUR_S)
    # The clocks look into their files once in a second.
    scene.last(1.5)
    require(scene.ensemble.wait_ready() is old, "a wrong clock cost %r its lead" % old)
    scene.go_on(*scene.members)
    old.kill()
    scene.new_leader(scene.others(old))
    scene.go_on(*scene.others(old))
    scene.cluster.start(old)
    for member in scene.others(old):
        scene.leader()
        member.kill()
        scene.cluster.start(member)


SLOW_MS, VERY_SLOW_MS = 5, 60


def links_become_slow(scene):
    """As between continents, for elections, too."""
    scene.cluster.links.delay(VERY_SLOW_MS, VERY_SLOW_MS // 2)
    scene.go_on(*scene.members, count=10)
    old = scene.leader()
    old.kill()
    scene.new_leader(scene.others(old))
    scene.go_on(*scene.others(old), count=10)
    scene.cluster.start(old)
    scene.leader()
    scene.cluster.links.delay(SLOW_MS, SLOW_MS // 2)


def links_are_reset(scene):
    """All connections between members end, again and again, while each serves its clients."""
    ended = 0
    for _ in range(5):
        scene.leader()
        scene.go_on(count=5)
        ended += scene.cluster.links.reset()
    require(ended >= 5, "%d connections were there to be ended" % ended)


def combined_faults(scene):
    """A leader killed while links lose packets and a follower stands still for a moment."""
    for member in scene.members:
        scene.network.lose(member.sid, 5)
    slow = scene.a_follower()
    old = scene.leader()
    slow.process.send_signal(signal.SIGSTOP)
    old.kill()
    scene.last(scene.dice.uniform(0.1, 1.0))
    slow.resume()
    scene.cluster.start(old)
    scene.last(1)


FAULTS = {function.__name__: function for function in (
    leader_isolated, follower_isolated, no_majority, leader_cannot_receive, leader_cannot_send, follower_cannot_receive,
    broken_link, random_loss, leader_on_a_lossy_link, throttled_links, leader_killed, follower_killed, all_killed,
    leader_stopped, leader_paused, follower_paused, majority_paused, followers_disk_is_full,
    leaders_disk_is_full, clock_skew, combined_faults, minority_with_the_leader, minority_of_followers, links_become_slow,
    links_are_reset)}

OF_FIVE = ("minority_with_the_leader", "minority_of_followers", "leader_isolated", "no_majority", "leader_cannot_send",
           "random_loss", "throttled_links", "leader_killed", "leader_paused", "leaders_disk_is_full", "clock_skew",
           "combined_faults")
ON_SLOW_LINKS = ("links_become_slow", "links_are_reset", "leader_killed", "all_killed", "leader_paused")
if AGAINST_JAVA:
    # It was seen not to elect anybody for a minute on links as slow as these.
    ON_SLOW_LINKS = ON_SLOW_LINKS[1:]
OF_THREE = tuple(name for name in FAULTS if not name.startswith(("minority", "links")))
if AGAINST_JAVA:
    # Apache ZooKeeper under libfaketime was seen to hang on its way back into the ensemble: the clocks by which the
    # virtual machine waits are not all changed alike. So wrong clocks are for members that are Zooid only.
    OF_THREE, OF_FIVE = [tuple(name for name in names if name != "clock_skew") for names in (OF_THREE, OF_FIVE)]
