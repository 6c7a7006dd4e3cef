"""The Kafka brokers that the scenarios in src/ start and kill."""

import os
from collections.abc import Sequence
from pathlib import Path

from harness.control import Control
from harness.process import Process
from harness.server import INTEROP_OUT, QUICK, Server

JAVA = [
    *("java", "-Xmx512m", QUICK, f"-Dlog4j.configuration=file:{Path(__file__).with_name('log4j.properties')}"),
    *("-cp", f"{INTEROP_OUT}/kafka/classes:{INTEROP_OUT}/kafka/lib/*"),
]

PROPERTIES = """\
broker.id={number}
listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0
sasl.enabled.mechanisms=PLAIN
listener.name.sasl_plaintext.plain.sasl.jaas.config=\
org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="wonderland";
log.dirs={folder}/data
zookeeper.connect={zookeeper}
zookeeper.connection.timeout.ms=60000
offsets.topic.replication.factor=1
offsets.topic.num.partitions=3
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.cleaner.dedupe.buffer.size=4194304
group.initial.rebalance.delay.ms=0
auto.create.topics.enable=false
num.network.threads=2
num.io.threads=4
authorizer.class.name=kafka.security.authorizer.AclAuthorizer
super.users=User:ANONYMOUS
allow.everyone.if.no.acl.found=true
"""
"""A broker publishes the ports that it gets in /brokers/ids. src/Acls.java logs in as alice."""


class Broker(Process):
    def __init__(self, folder: str, number: int, zookeeper: str, *properties: str, flags: Sequence[str] = ()) -> None:
        super().__init__(os.path.join(folder, f"broker-{number}"))
        os.mkdir(self.folder)
        file = Path(self.folder, "server.properties")
        file.write_text(PROPERTIES.format(number=number, folder=self.folder, zookeeper=zookeeper) + "\n".join(properties))
        self.number, self.command = number, [*JAVA, *flags, "kafka.Kafka", str(file)]

    def start(self) -> None:
        self.launch(self.command, process_group=0)

    def is_running(self) -> bool:
        return self.process is not None and not self.ended()

    def saw_expiry(self) -> bool:
        return "Session expired" in self.log()


class KafkaControl(Control):
    def __init__(self, servers: Sequence[Server], brokers: Sequence[Broker]) -> None:
        super().__init__(*servers)
        self.brokers = {str(broker.number): broker for broker in brokers}

    def do_broker(self, number: str, method: str) -> object:
        return getattr(self.brokers[number], method)()


def scenario(sampled: bool, main: str, *arguments: object) -> list[str]:
    """A sample produces as many messages, but in batches, which saves most of the brokers' work."""
    return [*JAVA, f"-Dlinger.ms={100 if sampled else 0}", main, *map(str, arguments)]
