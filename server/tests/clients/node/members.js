// Members and maintenance: status, membership, alarms, snapshots.
'use strict';

const crypto = require('crypto');
const fs = require('fs');
const { AlarmAction, AlarmType, Etcd3 } = require('etcd3');
const { refused, formatKvs, until, want } = require('./suite');

async function status({ client }) {
  const found = await client.maintenance.status();
  const { members } = await client.cluster.memberList({});
  want('sizes and indexes', [found.dbSize, found.raftIndex, found.raftTerm].every((number) => Number(number) > 0), true);
  want('leader is a member', members.some((member) => member.ID === found.leader), true);
  return found.version;
}

async function membership(suite) {
  // The member list is not linearizable, so another member may not show a change yet.
  const client = suite.at(suite.endpoints[0]);
  const { members } = await client.cluster.memberList({});
  want('client URLs', members.flatMap((member) => member.clientURLs).sort(), [...suite.endpoints].sort());
  // For a few seconds after startup, members reject membership changes because they consider the cluster unhealthy.
  let added;
  await until(async () => { added = await client.cluster.memberAdd({ peerURLs: ['https://127.0.0.1:1'] }); return true; });
  const { ID } = added.member;
  await client.cluster.memberUpdate({ ID, peerURLs: ['https://127.0.0.1:2'] });
  const listed = (await client.cluster.memberList({})).members.find((member) => member.ID === ID);
  await client.cluster.memberRemove({ ID });
  const unknown = await refused(client.cluster.memberRemove({ ID: 4711 }));
  const left = (await client.cluster.memberList({})).members.length;
  return `${members.map((member) => member.name).sort()} ${listed.peerURLs} ${JSON.stringify(listed.name)} ${left}; ${unknown}`;
}

async function alarms(suite) {
  const client = suite.at(suite.endpoints[0]);
  const call = async (action) => {
    const { alarms } = await client.maintenance.alarm({ action, memberID: 0, alarm: AlarmType.Nospace });
    return alarms.map((alarm) => `${alarm.memberID} ${alarm.alarm}`).join();
  };
  const raised = await call(AlarmAction.Activate);
  const full = await refused(client.put('alarmed').value('1'));
  const disarmed = await call(AlarmAction.Deactivate);
  await suite.client.put('alarmed').value('2');
  return `${raised}; ${full}; ${disarmed}; ${await suite.client.get('alarmed')}`;
}

async function moveLeader(suite) {
  const { members } = await suite.client.cluster.memberList({});
  const { leader } = await suite.client.maintenance.status();
  const at = (member) => suite.at(member.clientURLs[0]);
  const [old, next] = [members.find((member) => member.ID === leader), members.find((member) => member.ID !== leader)];
  const rejection = await refused(at(next).maintenance.moveLeader({ targetID: next.ID }));
  await at(old).maintenance.moveLeader({ targetID: next.ID });
  await until(async () => (await at(next).maintenance.status()).leader === next.ID);
  return rejection;
}

async function snapshot(suite) {
  // A snapshot is not linearizable, so it must come from the member that applied the put.
  const client = suite.at(suite.endpoints[0]);
  const base = await suite.revision();
  await client.put('snapshot').value('kept');
  const parts = [];
  for await (const part of await client.maintenance.snapshot()) parts.push(part.blob);
  const content = Buffer.concat(parts);
  const digest = crypto.createHash('sha256').update(content.subarray(0, -32)).digest();
  want('checksum', digest.equals(content.subarray(-32)), true);
  const path = `${suite.folder}/snapshot.db`;
  fs.writeFileSync(path, content);
  const restored = new Etcd3({ hosts: await suite.ask(`restore ${path}`) });
  want('number of keys', await restored.getAll().all().count(), await client.getAll().all().count());
  return formatKvs((await restored.get('snapshot').exec()).kvs, base);
}

async function defragment(suite) {
  for (const url of suite.endpoints) await suite.at(url).maintenance.defragment();
  return 'all';
}

module.exports = { status, membership, alarms, moveLeader, snapshot, defragment };
