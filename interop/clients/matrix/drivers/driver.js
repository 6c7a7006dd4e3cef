// Drives node-zookeeper-client. ../driver.py defines the protocol.
const zookeeper = require("node-zookeeper-client");
const { EPHEMERAL, PERSISTENT_SEQUENTIAL } = zookeeper.CreateMode;

const client = zookeeper.createClient(process.argv[2], { sessionTimeout: Number(process.argv[3]) });
client.once("connected", () => console.log("ready"));
client.connect();

const input = require("node:readline").createInterface({ input: process.stdin });
input.on("close", () => process.exit());
input.on("line", (line) => {
  const [op, path, size] = line.split(" ");
  const data = Buffer.alloc(Number(size));
  const report = (value) => (error, result) => console.log(path, error ? `error ${error.code}` : `ok ${value(result)}`);
  if (op === "ephemeral") client.create(`${path}/e`, data, EPHEMERAL, report(String));
  else if (op === "create") client.create(`${path}/n`, data, PERSISTENT_SEQUENTIAL, report(String));
  else if (op === "set") client.setData(path, data, report((stat) => stat.dataLength));
  else if (op === "get") client.getData(path, report(String));
  else {
    const multi = client.transaction().create(`${path}/n`, PERSISTENT_SEQUENTIAL).setData(path, data);
    multi.commit(report((results) => results[0].path));
  }
});
