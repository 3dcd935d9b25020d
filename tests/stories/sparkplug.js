// An edge node of Eclipse Tahu. It sends its births once, and then data by aliases until it is ended.
// Usage: sparkplug.js HOST
const client = require('sparkplug-client').newClient({
  serverUrl: `tcp://${process.argv[2]}:1883`, username: 'edge', password: '', groupId: 'plant', edgeNode: 'line1', clientId: 'line1',
});
const METRICS = [
  { name: 'Oven/Celsius', alias: 1, type: 'Float', value: 21.37 },
  { name: 'Oven/Offset', alias: 2, type: 'Int16', value: -7 },
  { name: 'Oven/Open', alias: 3, type: 'Boolean', value: true },
];
const payload = (metrics) => ({ timestamp: Date.now(), metrics });

client.once('birth', () => {
  // With a second argument it leaves out the births, as if it had sent them before.
  const [, , , round] = process.argv;
  if (!round) {
    client.publishNodeBirth(payload([{ name: 'Round', alias: 9, type: 'String', value: '' }]));
    client.publishDeviceBirth('oven', payload([...METRICS]));
  }
  setInterval(() => {
    client.publishDeviceData('oven', payload(METRICS.map(({ name, ...unnamed }) => unnamed)));
    client.publishNodeData(payload([{ alias: 9, type: 'String', value: round ?? 'first' }]));
  }, 50);
});
