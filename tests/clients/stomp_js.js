// Tests stompjs against mosquitto's clients on another node. Arguments: STOMP_PORT MQTT_PORT.
// The caller checks the message to `js/up`.
'use strict'
const assert = require('assert')
const { execFileSync } = require('child_process')
const { Client } = require('@stomp/stompjs')
const { TCPWrapper } = require('@stomp/tcp-wrapper')
const [gateway, mqtt] = process.argv.slice(2)

/** @type {(program: string, words: string) => string} */
const mosquitto = (program, words) => execFileSync(program, `-h 127.0.0.1 -p ${mqtt} -q 1 ${words}`.split(' ')).toString()

/** @returns {Promise<void>} */
async function main () {
  const client = new Client({
    webSocketFactory: () => new TCPWrapper('127.0.0.1', Number(gateway)),
    connectHeaders: { login: 'guest', passcode: 'guest' },
    reconnectDelay: 0,
    onStompError: (frame) => assert.fail(frame.body)
  })
  /** @type {(id: string) => Promise<unknown>} */
  const receipt = (id) => new Promise((resolve) => client.watchForReceipt(id, resolve))
  await new Promise((resolve) => { client.onConnect = resolve; client.activate() })

  /** @type {Promise<import('@stomp/stompjs').IMessage>} */
  const arrival = new Promise((resolve) => client.subscribe('js/down/#', resolve, { ack: 'client-individual', receipt: 'subscribed' }))
  await receipt('subscribed')
  mosquitto('mosquitto_pub', '-V 5 -t js/down/1 -m grüß -D publish user-property time 12:30')
  const message = await arrival
  assert.deepStrictEqual([message.headers.destination, message.headers.time, message.body], ['js/down/1', '12:30', 'grüß'])

  const transaction = client.begin()
  message.ack({ transaction: transaction.id })
  client.publish({ destination: 'js/up', body: 'zurück', headers: { transaction: transaction.id, receipt: 'sent' } })
  transaction.commit()
  await receipt('sent')
  await client.deactivate()
  console.log('ok: stompjs')
  process.exitCode = 0
}

// A connection that ends early leaves a promise open, and then node would exit with 0.
process.exitCode = 1
main()
