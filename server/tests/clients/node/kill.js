// Kills each member in turn with SIGKILL and restarts it. The watch must resume without gaps or duplicates, the lease must
// survive, and writes must continue.
'use strict';

const { isTimeout, until, want } = require('./suite');

async function everyMember(suite) {
  const client = suite.connect();
  const base = await suite.revision();
  const watcher = await client.watch().prefix('kill/').startRevision(base + 1).create();
  const [seen, lease] = [[], client.lease(10)];
  let breaks = 0;
  watcher.on('put', (pair) => seen.push(String(pair.key))).on('disconnected', () => breaks++);
  const names = Array.from({ length: 60 }, (_, n) => `kill/${String(n).padStart(2, '0')}`);
  const id = await lease.grant();
  // A write may have been applied even if its response was lost. A create-only transaction makes the retry idempotent.
  const write = (name) => until(async () => {
    await client.if(name, 'Version', '==', 0).then(client.put(name).value('').lease(id)).commit();
    return true;
  });
  for (const [turn, url] of suite.endpoints.entries()) {
    const part = names.slice(turn * 20, turn * 20 + 20);
    for (const name of part.slice(0, 10)) await write(name);
    await suite.ask(`kill ${url}`);
    for (const name of part.slice(10)) await write(name);
    await until(() => seen.length >= turn * 20 + 20);
    await suite.ask(`start ${url}`);
  }
  want('events', seen, names);
  want('the watch was disconnected', breaks > 0, true);
  await lease.revoke();
  return `${seen.length} without a gap, ${await client.getAll().prefix('kill/').count()} left`;
}

// Without quorum, a request must fail at its deadline instead of hanging.
async function majority(suite) {
  const [last, ...others] = suite.endpoints;
  for (const url of others) await suite.ask(`kill ${url}`);
  const client = suite.at(last);
  const put = client.put('alone').value('').options({ deadline: Date.now() + 2000 });
  const outcome = await put.then(() => 'success', (error) => (isTimeout(error) ? 'a timeout' : error.message));
  want('the outcome', outcome, 'a timeout');
  const stale = await client.get('none').serializable(true);
  for (const url of others) await suite.ask(`start ${url}`);
  await until(() => client.put('together').value('1').then(() => true));
  return `${outcome}; ${stale}; ${await client.get('together')}`;
}

module.exports = { everyMember, majority };
