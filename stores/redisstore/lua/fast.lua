-- The fast path handles nearly all calls: those that acquire, extend or release an exclusive lock
-- without waiters while the record needs no update. The full scripts cost the server twice as much,
-- because they create dozens of closures and parse every field. This code creates no closures, and
-- slices and concatenates strings where possible.
--
-- The fast path must produce exactly the same keys, expiry times and replies as the full script;
-- fastpath_test.go compares them. If it cannot handle a call, it changes nothing and the full
-- script runs.
--
-- This file is followed by fast_acquire, fast_extend or fast_release. Each reads k, the index in
-- KEYS of the lock's first key, and packed, the call's argument. It sets reply if it has handled
-- the call. fast_queue.lua introduces the fast paths for a lock with waiters.
local got = call('MGET', unpack(KEYS)) -- indexed like KEYS
local steady = false -- the record needs no change: no quarantine, and no new step is due
local start, lowest, full, highest_floor -- initial counter, lowest allowed token, first token of the next step
-- %d is several times cheaper than %.0f, but overflows on a 32-bit server.
local INTEGER = fmt('%d', 4294967296) == '4294967296' and '%d' or '%.0f'
-- The calls of a batch usually differ only in their lock and owner, so each keeps its results for the next.
local ttl_seen, end_text -- fast_extend: the last TTL and its expiry time
local terms_seen, terms_attempt, terms_floor, terms_ticket, terms_times, terms_label -- fast_acquire: its last argument
local unexpired -- fast_release: the last expiry time that was in the future
if got[1] and find(got[1], RECORD_HEAD, 1, true) == 1 then
  local step, moved, base = match(got[1], '^(%d+) (%d+) (%d+) 0 %d$', #RECORD_HEAD + 1)
  if step then
    local clock_step, since = floor(now / STEP_TIME), now - moved
    steady = since >= 0 and (since < STEP_TIME or since < 2 * STEP_TIME and clock_step <= step + 0)
    start, lowest, full = step * STEP_TOKENS, base + 1, min((step + 1) * STEP_TOKENS, TOKEN_LIMIT)
    highest_floor = max(clock_step * STEP_TOKENS, base) + FLOOR_REACH
  end
end
