// Watches: events, history, multiplexing and compaction.
'use strict';

const { refused, until, want } = require('./suite');

// Collects a watch's events and formats them deterministically.
function listen(watcher, base) {
  const seen = [];
  const word = (kind) => (pair, previous) => {
    const was = previous ? ` was ${previous.value}` : '';
    seen.push(`${kind} ${pair.key}=${String(pair.value).slice(0, 9)}/m+${Number(pair.mod_revision) - base}${was}`);
  };
  watcher.on('put', word('PUT')).on('delete', word('DELETE'));
  return seen;
}

async function events(suite) {
  const { client } = suite;
  const base = await suite.revision();
  const watcher = await client.watch().prefix('w/').withPreviousKV().startRevision(base + 1).create();
  const seen = listen(watcher, base);
  await client.put('w/a').value('1');
  await client.put('w/a').value('2');
  await client.put('x/other').value('');
  await client.delete().key('w/a');
  await until(() => seen.length === 3);
  await watcher.cancel();
  await client.put('w/a').value('unseen');
  return seen;
}

async function history(suite) {
  const { client } = suite;
  const base = await suite.revision();
  for (let n = 0; n < 5; n++) await client.put('h/a').value(n);
  const builder = client.watch().key('h/a').startRevision(base + 2);
  const watcher = builder.watcher();
  const seen = listen(watcher, base);
  await client.put('h/a').value('now');
  await until(() => seen.length === 5);
  await watcher.cancel();
  return seen;
}

async function filters(suite) {
  const { client } = suite;
  const base = await suite.revision();
  const watchers = ['put', 'delete'].map((kind) => client.watch().prefix('f/').only(kind).startRevision(base + 1).watcher());
  const seen = watchers.map((watcher) => listen(watcher, base));
  await client.put('f/a').value('1');
  await client.delete().prefix('f/');
  await until(() => seen.every((list) => list.length === 1));
  await Promise.all(watchers.map((watcher) => watcher.cancel()));
  return seen.join('; ');
}

// The watches share one stream. Each must receive only the events for its key.
async function hundred(suite) {
  const { client } = suite;
  const base = await suite.revision();
  const names = Array.from({ length: 100 }, (_, n) => `many/${n}`);
  const watchers = await Promise.all(names.map((name) => client.watch().key(name).startRevision(base + 1).create()));
  const seen = watchers.map((watcher) => listen(watcher, base));
  await Promise.all(names.map((name) => client.put(name).value(name)));
  await until(() => seen.every((list) => list.length > 0));
  seen.forEach((list, n) => want('event', list.map((event) => event.split('=')[0]), `PUT many/${n}`));
  await Promise.all(watchers.map((watcher) => watcher.cancel()));
  return `${seen.flat().length} events`;
}

// The watch fails with a compaction error. The caller reads again and watches from the new revision.
async function compacted(suite) {
  // Use one member, because another may not have applied the compaction yet.
  const client = suite.connect({ hosts: [suite.endpoints[0]] });
  await client.put('wc').value('1');
  await client.put('wc').value('2');
  const now = await suite.revision();
  await client.kv.compact({ revision: now });
  const late = client.watch().key('wc').startRevision(now - 1).watcher();
  const rejection = await refused(new Promise((resolve, reject) => late.on('error', reject).on('end', resolve)));
  const reread = await client.get('wc').exec();
  const base = Number(reread.header.revision);
  const watcher = await client.watch().key('wc').startRevision(base + 1).create();
  const seen = listen(watcher, base);
  await client.put('wc').value('3');
  await until(() => seen.length === 1);
  await watcher.cancel();
  return `${rejection}; ${reread.kvs[0].value}; ${seen}`;
}

// Members report the revision of an idle watch.
async function progress(suite) {
  const { client } = suite;
  const watcher = await client.watch().key('wp/none').create();
  let reported = 0;
  watcher.on('data', (answer) => { reported = Number(answer.header.revision); });
  await client.put('wp/other').value('');
  const now = await suite.revision();
  await until(() => reported >= now);
  await watcher.cancel();
  return 'came';
}

module.exports = { events, history, filters, hundred, compacted, progress };
