// Calls the gateway at the given address with the providers' own libraries. clients_test.go runs it.
import assert from 'node:assert/strict';
import Anthropic from '@anthropic-ai/sdk';
import OpenAI from 'openai';

const gateway = process.argv[2];
assert.match(gateway, /^http:\/\/127\.0\.0\.1:/);
const options = { apiKey: 'sk-change-me', maxRetries: 0 };
const openai = new OpenAI({ ...options, baseURL: `${gateway}/v1`, organization: 'customer', project: 'customer' });
const anthropic = new Anthropic({
  ...options, baseURL: gateway, authToken: null, defaultHeaders: { 'anthropic-workspace-id': 'customer' },
});
const messages = [{ role: 'user', content: 'Hi' }];

const chat = { model: 'gpt-5', messages };
const completion = await openai.chat.completions.create(chat).withResponse();
assert.equal(completion.data.choices[0].message.content, 'Hello');
assert.equal(completion.request_id, 'req_1');
assert.equal((await openai.chat.completions.stream(chat).finalChatCompletion()).choices[0].message.content, 'Hello');

const response = { model: 'gpt-5', input: 'Hi' };
assert.equal((await openai.responses.create(response)).output_text, 'Hello');
assert.equal((await openai.responses.stream(response).finalResponse()).output[0].content[0].text, 'Hello');

const message = { model: 'opus', max_tokens: 100, messages };
const reply = await anthropic.beta.messages.create({ ...message, betas: ['some-beta'] }).withResponse();
assert.equal(reply.data.content[0].text, 'Hello');
assert.equal(reply.request_id, 'req_1');
assert.equal(await anthropic.messages.stream(message).finalText(), 'Hello');
await assert.rejects(anthropic.messages.stream({ ...message, system: 'overload' }).finalText(), /overloaded_error/);

for (const { response } of [completion, reply]) {
  assert.deepEqual([...response.headers].filter(([, value]) => value.includes('operator')), []);
}

await assert.rejects(openai.models.list(), { status: 404, code: 'unknown_url', message: /offer GET \/v1\/models/ });
await assert.rejects(openai.responses.retrieve('resp_1'), { status: 404, code: 'unknown_url' });
await assert.rejects(anthropic.models.list(), { status: 404, type: 'not_found_error' });
await assert.rejects(anthropic.messages.countTokens(message), { status: 404, type: 'not_found_error' });
await assert.rejects(anthropic.beta.messages.create({ ...message, fallbacks: [{ model: 'other' }] }),
  { status: 400, type: 'invalid_request_error' });
await assert.rejects(openai.responses.create({ ...response, max_output_tokens: 5900 }),
  { status: 429, code: 'rate_limit_exceeded' });
await assert.rejects(anthropic.messages.create({ ...message, model: 'gpt-5', max_tokens: 5900 }),
  { status: 429, type: 'rate_limit_error' });
