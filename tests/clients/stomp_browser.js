// Tests stompjs in a browser, over WebSocket, against mosquitto's clients on another node. Arguments: URL MQTT_PORT.
'use strict'
const assert = require('assert')
const { execFileSync } = require('child_process')
const { chromium } = require('playwright-core')
const [url, mqtt] = process.argv.slice(2)

/** @type {(program: string, words: string, input?: Buffer) => string} */
const mosquitto = (program, words, input) => execFileSync(program, `-h 127.0.0.1 -p ${mqtt} -q 1 ${words}`.split(' '), { input }).toString()

/**
 * Runs in the page: connects a worker with a persistent session, and subscribes.
 * @param {string} brokerURL
 * @returns {Promise<string[]>} the subprotocol, and whether the session was present
 */
async function connect (brokerURL) {
  const connectHeaders = { login: 'guest', passcode: 'guest', 'client-id': 'page', 'clean-session': 'false' }
  const client = new StompJs.Client({ brokerURL, connectHeaders, reconnectDelay: 0 })
  Object.assign(window, { client, messages: [] })
  const frame = await new Promise((resolve, reject) => {
    Object.assign(client, { onConnect: resolve, onStompError: reject, onWebSocketError: reject }).activate()
  })
  await new Promise((resolve) => {
    client.watchForReceipt('subscribed', resolve)
    client.subscribe('web/down', (message) => messages.push(message), { ack: 'client-individual', receipt: 'subscribed' })
  })
  return [client.webSocket.protocol, frame.headers['session-present']]
}

/** @returns {Promise<void>} */
async function main () {
  const browser = await chromium.launch({ executablePath: process.env.BROWSER, args: ['--no-sandbox'] })
  try {
    const page = await browser.newPage()
    page.setDefaultTimeout(120_000)
    await page.addScriptTag({ path: `${process.env.STOMPJS}/bundles/stomp.umd.min.js` })
    assert.deepStrictEqual(await page.evaluate(connect, url), ['v12.stomp', 'false'])

    mosquitto('mosquitto_pub', '-t web/down -m grüß')
    mosquitto('mosquitto_pub', '-t web/down -s', Buffer.alloc(200_000, Buffer.from([0xff, 0])))
    await page.waitForFunction(() => messages.length === 2)
    const got = await page.evaluate(() => [messages[0].body, messages[1].binaryBody.length, ...messages[1].binaryBody.slice(-2)])
    assert.deepStrictEqual(got, ['grüß', 200_000, 0xff, 0])

    mosquitto('mosquitto_sub', '-i web -c -t web/up -E')
    await page.evaluate(() => {
      messages[1].ack()
      client.publish({ destination: 'web/up', body: 'zurück' })
      client.publish({ destination: 'web/up', binaryBody: new TextEncoder().encode('bytes') })
      return client.deactivate()
    })
    assert.strictEqual(mosquitto('mosquitto_sub', '-i web -c -t web/up -C 2 -W 60'), 'zurück\nbytes\n')

    mosquitto('mosquitto_pub', '-t web/down -m later')
    assert.deepStrictEqual(await page.evaluate(connect, url), ['v12.stomp', 'true'])
    await page.waitForFunction(() => messages.length === 2)
    assert.deepStrictEqual(await page.evaluate(() => messages.map((message) => message.body)), ['grüß', 'later'])
  } finally {
    await browser.close()
  }
  console.log('ok: stompjs in a browser')
  process.exitCode = 0
}

// A connection that ends early leaves a promise open, and then node would exit with 0.
process.exitCode = 1
main()
