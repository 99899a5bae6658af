// Prints the decisions of TypeScript's worker after each event, for test_traces.py: traces.mjs MODULE EVENTS
const { WorkerSession, renewAfter, runsOf } = await import(process.argv[2]);

let session;
let now = 0;
const events = {
  worker: (prefetch, batch) => void (session = new WorkerSession({ prefetch, batch: batch || undefined }, () => {})),
  calls(count, images, ms) {
    now += count * ms;
    while (count--) session.onReturned(images, ms);
  },
  done: () => session.onFinished(),
  failed(count, attempt) {
    while (count--) session.onFailed(attempt, now);
  },
  rested: () => void (now += session.pause(now)),
  waiting: (images, ms) => ({ back: session.holdsTooLong(images, ms) ? images : 0 }),
  leased: (ms) => ({ renew: renewAfter(ms) }),
  untouched: (...ids) => ({ requests: runsOf(ids, BigInt).map(({ first, batch }) => `${first}+${batch}`).join() }),
};

const decisions = JSON.parse(process.argv[3]).map(([event, numbers]) => {
  const decided = events[event](...numbers);
  return { ...decided, ask: session.ask, ahead: session.ahead, failures: session.failures, pause: session.pause(now) };
});
console.log(JSON.stringify(decisions));
