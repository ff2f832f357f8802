// Users, roles and permissions. These checks run last, because anonymous clients are rejected while auth is enabled.
'use strict';

const { Range } = require('etcd3');
const { refused, until, want } = require('./suite');

async function setUp({ client, ...suite }) {
  for (const name of ['root', 'alice']) {
    await client.user(name).create(`${name}'s word`);
    await client.role(name).create();
    await client.user(name).addRole(name);
  }
  await client.role('alice').grant({ permission: 'Readwrite', range: Range.prefix('au/') });
  const rejections = [await refused(client.user('alice').create('x')), await refused(client.user('bob').addRole('root'))];
  const [right] = await client.role('alice').permissions();
  await client.auth.authEnable();
  return `${right.permission} ${right.range.start} ${right.range.end}; ${rejections.join('; ')}`;
}

async function passwords(suite) {
  const as = (username, password) => suite.connect({ auth: { username, password } });
  const root = as('root', "root's word");
  await until(() => root.put('anywhere').value('1').then(() => true));
  const byCertificate = suite.connect({ name: 'root' });
  const rejections = [
    await refused(suite.client.get('au/a')), await refused(as('alice', 'wrong').get('au/a')),
    await refused(as('bob', 'wrong').get('au/a')),
  ];
  return `${await byCertificate.get('anywhere')}; ${rejections.join('; ')}`;
}

async function accessControl(suite) {
  const root = suite.connect({ auth: { username: 'root', password: "root's word" } });
  const alice = suite.connect({ auth: { username: 'alice', password: "alice's word" } });
  await until(() => alice.put('au/a').value('1').then(() => true));
  const watcher = await alice.watch().prefix('au/').create();
  const seen = new Promise((resolve) => watcher.on('put', resolve));
  await root.put('au/b').value('2');
  want('event', (await seen).key, 'au/b');
  await watcher.cancel();
  const rejections = [
    await refused(alice.get('secret')), await refused(alice.put('secret').value('1')),
    await refused(alice.delete().all()), await refused(alice.user('eve').create('x')),
    await refused(alice.watch().key('secret').create()),
  ];
  return rejections.join('; ');
}

async function disabled(suite) {
  await suite.connect({ name: 'root' }).auth.authDisable();
  await until(() => suite.client.put('open').value('again').then(() => true));
  return suite.client.get('open').string();
}

module.exports = { setUp, passwords, accessControl, disabled };
