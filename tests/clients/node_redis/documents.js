// Uses JSON and search: `documents.js PROTOCOL URL`. In the middle, the caller kills the leader.
"use strict";

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { createClient } = require("redis");

async function main(protocol, url) {
  const client = await createClient({ url, RESP: Number(protocol), unstableResp3: true }).connect();
  const index = `index${protocol}`;
  const key = `js${protocol}:1`;
  const schema = {
    "$.age": { type: "NUMERIC", AS: "age" },
    "$.v": { type: "VECTOR", AS: "v", ALGORITHM: "HNSW", TYPE: "FLOAT32", DIM: 2, DISTANCE_METRIC: "L2" },
  };
  await client.ft.create(index, schema, { ON: "JSON", PREFIX: `js${protocol}:` });
  await client.json.set(key, "$", { age: 30, v: [1, 2] });

  console.log("kill the leader");
  await once(process.stdin, "data");
  process.stdin.destroy();

  await client.json.merge(key, "$", { age: 31 });
  assert.equal((await client.json.get(key)).age, 31);
  const PARAMS = { q: Buffer.from(new Float32Array([1, 0]).buffer) };
  const found = await client.ft.search(index, "(@age:[31 31])=>[KNN 1 @v $q AS d]", { PARAMS, RETURN: "d" });
  assert.match(JSON.stringify(found), new RegExp(`"id":"${key}".*"d":"4"`));
  assert.equal(Number((await client.ft.info(index)).num_docs), 1);
  await client.ft.dropIndex(index, { DD: true });
  assert.equal(await client.exists(key), 0);
  await client.close();
}

main(...process.argv.slice(2));
