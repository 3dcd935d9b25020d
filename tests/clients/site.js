// Tests the built site of the manual in a browser. Argument: its folder. SCREENSHOTS=DIR saves pictures.
'use strict'
const assert = require('assert')
const { once } = require('events')
const { readFile } = require('fs/promises')
const { createServer } = require('http')
const { extname, join } = require('path')
const { chromium } = require('playwright-core')
const site = process.argv[2]

/** Each query, and the page that must be among its first three results. */
const QUERIES = {
  mTLS: 'guide/listeners',
  SSO: 'guide/single-sign-on',
  'multi-tenancy': 'guide/tenants',
  tenant: 'guide/tenants',
  'offline messages': 'guide/sessions',
  max_inflight: 'reference/settings',
  'cluster.name': 'reference/settings',
  replay: 'guide/replays',
  docker: 'guide/install',
  helm: 'guide/kubernetes',
  zone: 'guide/listeners',
  'high availability': 'how-it-works',
  'exactly once': 'guarantees',
  'shared subscription': 'guide/mqtt-features',
  authorization: 'guide/acl',
  JWT: 'guide/back-ends',
  postgres: 'guide/sinks/postgresql',
  prometheus: 'guide/monitoring',
  backup: 'guide/backup',
  'rolling upgrade': 'guide/upgrade-without-loss'
}
const TYPES = { '.html': 'text/html', '.css': 'text/css', '.js': 'text/javascript', '.svg': 'image/svg+xml' }

const server = createServer((request, response) => {
  const file = join(site, new URL(request.url, 'http://site').pathname)
  readFile(file).then(
    (body) => response.writeHead(200, { 'content-type': TYPES[extname(file)] ?? 'application/octet-stream' }).end(body),
    () => response.writeHead(404).end())
})

async function picture (page, name) {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}.png`), animations: 'disabled' })
}

/** Returns the pages that the search box lists, the best first. */
async function search (page, query) {
  const box = page.locator('.md-search__input')
  // An empty search in between tells the new results from the old ones.
  for (const [text, status] of [['', 'Type to start'], [query, 'matching document']]) {
    await box.fill(text)
    await box.press('End')
    await page.locator('.md-search-result__meta', { hasText: status }).waitFor()
  }
  return page.locator('.md-search-result__item > a:first-child').evaluateAll((links) => links.map((it) => it.pathname.slice(1, -'.html'.length)))
}

async function searchesFindTheirPages (page) {
  await page.goto('/index.html')
  const missed = []
  for (const [query, wanted] of Object.entries(QUERIES)) {
    const found = (await search(page, query)).slice(0, 3)
    console.log(`${query}: ${found.join(', ')}`)
    if (!found.includes(wanted)) missed.push(query)
  }
  assert.deepStrictEqual(missed, [], 'these queries miss their pages')
}

async function aResultLeadsToItsSetting (page) {
  await page.goto('/index.html')
  await search(page, 'zone.external.max_inflight')
  await picture(page, 'search')
  await page.locator('.md-search-result__item > a[href*="#key-"]').first().click()
  assert.strictEqual(await page.locator('dt:target').innerText(), 'zone.$name.max_inflight')
}

async function searchLeavesOutPagesForDevelopers () {
  const { docs } = JSON.parse(await readFile(join(site, 'search/search_index.json'), 'utf8'))
  assert.deepStrictEqual(docs.map((it) => it.location).filter((it) => /^dev\/|CHANGELOG|ARCHITECTURE/.test(it)), [])
}

async function noNameIsBroken (page, name) {
  await page.goto(`/reference/${name}.html`)
  const names = page.locator('article :is(dt, td) code').filter({ hasText: /^[\w.$]+$/ })
  assert(await names.count() > 100, `${name} lists its names`)
  for (const width of [390, 1280]) {
    await page.setViewportSize({ width, height: 900 })
    await names.nth(20).scrollIntoViewIfNeeded()
    await picture(page, `${name}-${width}`)
    const broken = await names.evaluateAll((all) => all.filter((it) => it.getClientRects().length > 1).map((it) => it.textContent))
    assert.deepStrictEqual(broken, [], `${name} at ${width} px`)
  }
  const hidden = await page.locator('.md-typeset__scrollwrap').evaluateAll((all) => all.filter((it) => it.scrollWidth > it.clientWidth + 16).length)
  assert.strictEqual(hidden, 0, `the tables of ${name} fit on a laptop`)
}

async function main () {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const browser = await chromium.launch({ executablePath: process.env.BROWSER, args: ['--no-sandbox'] })
  try {
    const page = await browser.newPage({ baseURL: `http://127.0.0.1:${server.address().port}` })
    page.setDefaultTimeout(120_000)
    await searchLeavesOutPagesForDevelopers()
    for (const name of ['settings', 'metrics', 'rule-actions']) await noNameIsBroken(page, name)
    await aResultLeadsToItsSetting(page)
    await searchesFindTheirPages(page)
  } finally {
    await browser.close()
    server.close()
  }
}

main()
