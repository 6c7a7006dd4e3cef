"""Indexes documents into a shard with two replicas. The primary is the shard's leader."""

import json

import pytest

from systems.daemon import Daemon, expect, http, java, when_available
from systems.scenario import System, expect_keys, run_scenario

pytestmark = [pytest.mark.java, pytest.mark.namespaces]

PORTS = [8983, 8984]
SOLR_XML = """<solr><solrcloud>
  <str name="host">127.0.0.1</str> <int name="hostPort">${hostPort}</int> <str name="hostContext">solr</str>
</solrcloud></solr>"""
CONFIG_SET = {
    "solrconfig.xml": """<config>
      <luceneMatchVersion>LATEST</luceneMatchVersion> <updateHandler><updateLog/></updateHandler>
      <requestHandler name="/select" class="solr.SearchHandler"/>
    </config>""",
    "managed-schema.xml": """<schema name="events" version="1.7">
      <fieldType name="string" class="solr.StrField"/> <fieldType name="long" class="solr.LongPointField"/>
      <field name="id" type="string"/> <field name="_version_" type="long"/> <uniqueKey>id</uniqueKey>
    </schema>""",
}


def solr(host, target, body=None):
    return json.loads(http(PORTS[host], f"/solr/{target}", "POST" if body else "GET", body))


def replica(host):
    cluster = solr(host, "admin/collections?action=CLUSTERSTATUS")["cluster"]
    replicas = cluster["collections"]["events"]["shards"]["shard1"]["replicas"].values()
    return next(one for one in replicas if f":{PORTS[host]}_" in one["node_name"])


class Solr(System):
    def __init__(self, folder, ensemble):
        self.hosts, self.fields = [], {}
        for host, port in enumerate(PORTS):
            home = f"{folder}/solr-{host}"
            properties = {"zkHost": ensemble.connect_string, "solr.install.dir": home, "solr.log.dir": home, "log4j2.level": "WARN"}
            self.hosts.append([Daemon(home, java("solr", properties, "SolrNode", home, port), {"solr.xml": SOLR_XML}).start()])
        for host in (0, 1):
            when_available(lambda: solr(host, "admin/info/health"))
        for name, text in CONFIG_SET.items():
            solr(0, f"admin/configs?action=UPLOAD&name=events&filePath={name}", text)
        solr(0, "admin/collections?action=CREATE&name=events&collection.configName=events&numShards=1&replicationFactor=2")

    def is_primary(self, host):
        return replica(host).get("leader") == "true"

    def write(self, key):
        hosts = self.running()
        solr(hosts[key % len(hosts)], "events/update", json.dumps([{"id": key, **self.fields}]))

    def after_migration(self):
        solr(0, "events/schema", json.dumps({"add-field": {"name": "added", "type": "string"}}))
        self.fields = {"added": "value"}

    def check(self, keys):
        for host in (0, 1):
            expect(replica(host)["state"] == "active", f"replica {host} is not active")
        solr(0, "events/update?commit=true")
        for host in (0, 1):
            documents = solr(host, "events/select?q=*:*&distrib=false&rows=100000")["response"]["docs"]
            expect_keys([int(document["id"]) for document in documents], keys)
        status = solr(0, "admin/zookeeper/status")["zkStatus"]
        expect((status["status"], status["ensembleSize"]) == ("green", 3), f"ZooKeeper status: {status.get('errors')}")


def test_solr_cloud(folder):
    run_scenario(folder, Solr, {"4lw.commands.whitelist": "srvr,mntr,conf,ruok"})
