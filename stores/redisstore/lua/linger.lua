-- A request lingers behind a BLPOP on its owner's bell, a list; see linger.go. This script either
-- arms the bell, so that the script that gives the owner a turn rings it, or rings it immediately.
-- It grants nothing, and both keys that it writes expire.
--   KEYS     the record, the lock's turn and line, and the owner's armed and bell
--   ARGV[1]  the owner
--   ARGV[2]  how long the bell stays armed, in milliseconds, or 0 to ring it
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
