// Locks and elections, which the library builds from leases, transactions and watches.
'use strict';

const { refused, until } = require('./suite');

async function lock({ client }) {
  const first = await client.lock('lock').ttl(60).acquire();
  const taken = (await refused(client.lock('lock').acquire()));
  await first.release();
  const value = await client.lock('lock').do(() => 'done');
  return `${taken}; ${value}`;
}

// Five workers increment a counter under one lock. No increment may be lost.
async function counts({ client }) {
  await client.put('lc').value(0);
  const raise = async () => client.put('lc').value((await client.get('lc').number()) + 1);
  const program = () => until(() => client.lock('counting').do(raise).then(() => true));
  await Promise.all(Array.from({ length: 5 }, program));
  return client.get('lc').string();
}

async function election({ client }) {
  const election = client.election('el', 60);
  const nobody = await election.leader();
  const one = await election.campaign('one').wait();
  const observer = await election.observe();
  const leaders = [observer.leader()];
  observer.on('change', (leader) => leaders.push(leader));
  await one.proclaim('one again');
  await until(() => observer.leader() === 'one again');
  const two = election.campaign('two');
  const elected = two.wait();
  await one.resign();
  await elected;
  await until(() => observer.leader() === 'two');
  const late = await refused(one.proclaim('late'));
  await observer.cancel();
  await two.resign();
  return `${nobody} ${leaders.filter(Boolean)} ${await election.leader()}; ${late}`;
}

module.exports = { lock, counts, election };
