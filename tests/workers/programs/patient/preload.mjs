// Makes the module begin at its first address, and puts its timeouts out of reach.
const { setTimeout } = globalThis;

Math.random = () => 0;
globalThis.setTimeout = (call, ms, ...more) => setTimeout(call, ms >= 10_000 ? 86_400_000 : ms, ...more);
