-- In the fast handover, a waiter's Acquire follows a BLPOP on a list that only its owner uses; see
-- linger.go. This script either sets a marker, so that the script that gives the owner its turn
-- pushes onto that list, or pushes immediately. It grants nothing, and both keys that it writes expire.
--   KEYS     the record, the lock's "turn" and "line" (see queue.lua), the marker and the list
--   ARGV[1]  the owner
--   ARGV[2]  how long the marker lasts, in milliseconds, or 0 to push
if not KEYS[1] then return redis.error_reply('EMPTY cached') end -- see prelude.lua
local call, turns, line, marker, list = redis.call, KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local owner, life = ARGV[1], ARGV[2]
local awaits_turn = life ~= '0' and call('HGET', line, owner) and not call('ZSCORE', turns, owner)
if awaits_turn then
  call('SET', marker, 1, 'PX', life)
else
  call('RPUSH', list, 1)
  call('PEXPIRE', list, 1000)
end
return 1
