// Keys: put, get, ranges, transactions, deletes, compaction.
'use strict';

const { refused, formatKvs, want } = require('./suite');

async function putGet({ client }) {
  const first = await client.put('kv/a').value('1');
  const before = await client.put('kv/a').value('2').getPrevious();
  const [key, value] = [Buffer.from([0, 255]), Buffer.from([0, 1, 254])];
  await client.put(key).value(value);
  want('binary', (await client.get(key).buffer()).equals(value), true);
  want('none', await client.get('kv/none'), null);
  const touched = await refused(client.put('kv/none').touch());
  const revision = first.header.revision;
  const then = await client.get('kv/a').revision(revision);
  return `${before.value} ${then} ${formatKvs((await client.get('kv/a').exec()).kvs, Number(revision))}; ${touched}`;
}

async function ranges(suite) {
  const { client } = suite;
  const base = await suite.revision();
  for (let n = 0; n < 10; n++) await client.put(`r/${n}`).value(n * n);
  await client.put('r/3').value('again');
  const parts = [];
  for (const target of ['Key', 'Version', 'Create', 'Mod', 'Value']) {
    for (const order of ['Ascend', 'Descend']) {
      const page = await client.getAll().prefix('r/').sort(target, order).limit(2).exec();
      parts.push(`${formatKvs(page.kvs, base)} ${page.more} ${page.count}`);
    }
  }
  const some = await client.getAll().inRange({ start: 'r/2', end: 'r/5' }).strings();
  const late = await client.getAll().prefix('r/').minModRevision(base + 9).keys();
  const early = await client.getAll().prefix('r/').maxCreateRevision(base + 2).keys();
  want('count', await client.getAll().prefix('r/').count(), 10);
  want('in a namespace', await client.namespace('r/').get('7').number(), 49);
  return `${parts.join('; ')}; ${JSON.stringify(some)} ${late} ${early}`;
}

async function transactions(suite) {
  const { client } = suite;
  await client.put('t/a').value('1');
  const base = await suite.revision();
  const good = await client.if('t/a', 'Value', '==', '1').and('t/a', 'Version', '>', 0).and('t/none', 'Create', '==', 0)
    .and('t/a', 'Mod', '<', base + 1).and('t/a', 'Value', '!=', '2')
    .then(client.put('t/a').value('2'), client.get('t/a'), client.delete().key('t/none')).commit();
  const bad = await client.if('t/a', 'Value', '==', '1').then(client.put('t/a').value('wrong'))
    .else(client.getAll().prefix('t/')).commit();
  const twice = await refused(client.if('t/a', 'Version', '>', 0)
    .then(client.put('t/x').value('1'), client.put('t/x').value('2')).commit());
  const kinds = good.responses.map((answer) => answer.response);
  const [seen, other] = [good.responses[1].response_range, bad.responses[0].response_range];
  return `${good.succeeded} ${kinds} ${formatKvs(seen.kvs, base)}; ${bad.succeeded} ${formatKvs(other.kvs, base)}; ${twice}`;
}

// Ten workers increment a counter without a lock. A transaction that conflicts is retried.
async function softwareTransactions({ client }) {
  await client.put('stm').value(0);
  const raise = () => client.stm({ retries: 100 }).transact(async (tx) => {
    await tx.put('stm').value((await tx.get('stm').number()) + 1);
  });
  await Promise.all(Array.from({ length: 10 }, raise));
  return client.get('stm').string();
}

async function deletes(suite) {
  const { client } = suite;
  const base = await suite.revision();
  for (const key of ['d/a', 'd/b', 'd/c']) await client.put(key).value('x');
  const one = await client.delete().key('d/a').getPrevious();
  const none = await client.delete().key('d/a');
  const rest = await client.delete().prefix('d/');
  return `${formatKvs(one, base)} ${none.deleted} ${rest.deleted} ${await client.getAll().prefix('d/').count()}`;
}

async function compaction(suite) {
  const { client } = suite;
  await client.put('c/a').value('1');
  await client.put('c/a').value('2');
  const now = await suite.revision();
  await client.kv.compact({ revision: now, physical: true });
  const rejections = [
    await refused(client.kv.compact({ revision: now })), await refused(client.kv.compact({ revision: now + 1000 })),
    await refused(client.get('c/a').revision(now - 1)),
  ];
  return `${rejections.join('; ')}; ${await client.get('c/a').revision(now)}`;
}

async function refusals({ client }) {
  const many = Array.from({ length: 129 }, (_, n) => client.put(`many/${n}`).value(''));
  const rejections = [
    await refused(client.put('').value('x')), await refused(client.put('large').value('x'.repeat(1700 * 1024))),
    await refused(client.if('many', 'Version', '==', 0).then(...many).commit()),
  ];
  return rejections.join('; ');
}

module.exports = { putGet, ranges, transactions, softwareTransactions, deletes, compaction, refusals };
