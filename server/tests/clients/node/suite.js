// Shared test support: clients, assertions, and requests to the test harness, which kills and starts members.
'use strict';

const fs = require('fs');
const readline = require('readline');
const { noop } = require('cockatiel');
const { Etcd3 } = require('etcd3');

// Timeout for one check, long enough for a loaded host.
const CHECK_MAX = 60_000;

class Suite {
  constructor(options) {
    this.endpoints = options.endpoints.split(',');
    this.pki = options.pki;
    this.folder = options.folder;
    this.answers = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]();
    this.client = this.connect();
  }

  // Returns a client for all members. If they use TLS, it presents the certificate with this CommonName.
  connect({ hosts = this.endpoints, name = 'machine', auth, faultHandling } = {}) {
    const file = (path) => fs.readFileSync(`${this.pki}/${path}`);
    const credentials = this.pki && {
      rootCertificate: file('ca.pem'), privateKey: file(`client-${name}.key`), certChain: file(`client-${name}.pem`),
    };
    const grpcOptions = { 'grpc.max_receive_message_length': -1 };
    return new Etcd3({ hosts, auth, grpcOptions, faultHandling, ...(credentials && { credentials }) });
  }

  // Returns a client for a single member. Retries and the circuit breaker are disabled, so every failure is reported.
  at(url) {
    return this.connect({ hosts: [url], faultHandling: { host: () => noop, global: noop } });
  }

  async revision() {
    return Number((await this.client.get('none').exec()).header.revision);
  }

  // Asks the test harness to do something that a client cannot. The request and the response are one line each.
  async ask(what) {
    console.log(`ask ${what}`);
    const { value } = await this.answers.next();
    if (value === undefined || value.startsWith('cannot')) throw new Error(value);
    return value;
  }
}

// Formats key-value pairs deterministically, with revisions relative to `base`.
function formatKvs(pairs, base) {
  const from = (revision) => `+${Number(revision) - base}`;
  const word = (pair) => `${pair.key}=${pair.value}/c${from(pair.create_revision)}/m${from(pair.mod_revision)}/v${pair.version}`;
  return pairs.map(word).join(' ');
}

function want(what, found, expected) {
  if (String(found) !== String(expected)) throw new Error(`${what} is ${found}, not ${expected}`);
}

// Returns the error type and message of a call that must fail.
async function refused(call) {
  try {
    await call;
  } catch (error) {
    return `${error.constructor.name} ${error.message}`;
  }
  throw new Error('the call succeeded, but an error was expected');
}

// Whether a call failed because its deadline passed. The server knows the deadline too, and can report it first.
const isTimeout = (error) => error.constructor.name === 'GRPCDeadlineExceededError'
  || /etcdserver: request timed out|context deadline exceeded/.test(error.message);

const delay = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

// Polls until the condition is true. An error counts as false.
async function until(ask) {
  while (!(await Promise.resolve().then(ask).catch(() => false))) await delay(50);
}

module.exports = { CHECK_MAX, Suite, delay, isTimeout, refused, formatKvs, until, want };
