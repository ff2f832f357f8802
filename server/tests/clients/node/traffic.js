// Large responses and many concurrent requests on one connection, to exercise HTTP/2 multiplexing and flow control.
'use strict';

const { isTimeout, want } = require('./suite');

const MIB = 1024 * 1024;
const letter = (n) => String.fromCharCode(97 + n);

async function large(suite) {
  const client = suite.at(suite.endpoints[0]);
  // The total size exceeds the connection's flow-control window.
  await Promise.all(Array.from({ length: 12 }, (_, n) => client.put(`big/${letter(n)}`).value(letter(n).repeat(MIB))));
  const answers = await Promise.all([1, 2, 3].map(() => client.getAll().prefix('big/').strings()));
  for (const answer of answers) {
    const values = Object.entries(answer);
    want('values', values.every(([key, value]) => value === key.at(-1).repeat(MIB)), true);
    want('number of values', values.length, 12);
  }
  return `${answers.length} answers of 12 MiB`;
}

async function many(suite) {
  const client = suite.at(suite.endpoints[0]);
  const names = Array.from({ length: 500 }, (_, n) => `at-once/${n}`);
  await Promise.all(names.map((name) => client.put(name).value(name)));
  const values = await Promise.all(names.map((name) => client.get(name).string()));
  want('values', values.every((value, n) => value === names[n]), true);
  return `${(await client.delete().prefix('at-once/')).deleted} keys`;
}

// Cancelling requests mid-transfer, in either direction, must not affect later requests on the connection.
async function cancelledRequests(suite) {
  const client = suite.at(suite.endpoints[0]);
  const value = Buffer.alloc(MIB, 'x');
  await client.put('after').value(value);
  let count = 0;
  const end = (call) => call.catch((why) => {
    // etcd sometimes refuses a stream while others are being cancelled. The library then closes its channel.
    if (/Stream refused by server|Channel closed before call started/.test(why.message)) return;
    if (!isTimeout(why)) throw why;
    count++;
  });
  for (let round = 0; round < 10; round++) {
    const soon = () => ({ deadline: Date.now() + 5 * round + Math.random() * 20 });
    const calls = Array.from({ length: 8 }, (_, n) => [
      client.kv.range({ key: Buffer.from('big/'), range_end: Buffer.from('big0') }, soon()),
      client.kv.put({ key: Buffer.from(`given-up/${n}`), value }, soon()),
    ]);
    await Promise.all(calls.flat().map(end));
  }
  want('some requests were cancelled', count > 0, true);
  await client.put('after').value(value);
  const after = await client.get('after').buffer();
  await client.delete().prefix('given-up/');
  return `${after.length} bytes`;
}

async function cleanUp({ client }) {
  await client.delete().prefix('big/');
  return client.getAll().prefix('big/').count();
}

module.exports = { large, many, cancelledRequests, cleanUp };
