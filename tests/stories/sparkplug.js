// An edge node of Eclipse Tahu. It sends data by aliases until it is ended, and before that the births that its round names.
// Usage: sparkplug.js HOST ROUND [births|renumbered]
const { Payload } = require('sparkplug-payload/lib/sparkplugPayloadProto').org.eclipse.tahu.protobuf;
const [, , host, round, births] = process.argv;
const client = require('sparkplug-client').newClient({
  serverUrl: `tcp://${host}:1883`, username: 'edge', password: '', groupId: 'plant', edgeNode: 'line1', clientId: 'line1',
});
const motor = (celsius) => ({ templateRef: 'Motor', isDefinition: false, metrics: [{ name: 'Celsius', type: 'Int32', value: celsius }] });
const METRICS = [
  { name: 'Oven/Celsius', type: 'Float', value: 21.37 },
  { name: 'Oven/Offset', type: 'Int16', value: -7 },
  { name: 'Oven/Open', type: 'Boolean', value: true },
  { name: 'Fan', type: 'Template', value: motor(-40) },
].map((metric, at, all) => ({ ...metric, alias: births === 'renumbered' ? all.length - at : 1 + at }));
const payload = (metrics) => ({ timestamp: Date.now(), metrics });

// As the standard advises and Tahu's Java client does, data repeats no datatype. This library has no option for that.
function withoutDatatypes(metrics) {
  for (const metric of metrics) {
    delete metric.datatype;
    withoutDatatypes(metric.templateValue?.metrics ?? []);
  }
}
const encode = client.encodePayload.bind(client);
const encodeData = (object) => {
  const message = Payload.decode(encode(object));
  withoutDatatypes(message.metrics);
  return Payload.encode(message).finish();
};

client.once('birth', () => {
  if (births) {
    const definition = { name: 'Motor', type: 'Template', value: { isDefinition: true, metrics: motor(0).metrics } };
    client.publishNodeBirth(payload([definition, { name: 'Round', alias: 9, type: 'String', value: '' }]));
    client.publishDeviceBirth('oven', payload([...METRICS]));
  }
  client.encodePayload = encodeData;
  const timer = setInterval(() => {
    client.publishDeviceData('oven', payload(METRICS.map(({ name, ...unnamed }) => unnamed)));
    client.publishNodeData(payload([{ alias: 9, type: 'String', value: round }]));
  }, 50);
  // Its will would end the births.
  process.once('SIGTERM', () => {
    clearInterval(timer);
    client.stop();
  });
});
