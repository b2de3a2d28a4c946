-- Batch runs the fast path for several calls. KEYS holds the record's key, followed by the keys of
-- each call. ARGV[1] has one opcode per call, and the calls' packed arguments follow.
--
-- The reply has one line per call. An empty line means that the call was skipped, because it does
-- not qualify for the fast path or an earlier call in the batch changed the same lock. No call
-- therefore reads a vote that this batch has released, so one command at the end can delete all
-- released votes, which is about 10% cheaper.
if not steady then return '' end
local opcodes, replies, changed, released = ARGV[1], {}, {}, {}
local k = 2
for i = 1, #opcodes do
  local verb, vote = sub(opcodes, i, i), KEYS[k]
  local reply = not changed[vote] and fast[verb](k, ARGV[i + 1])
  if reply then changed[vote] = true end
  if reply and verb == 'r' then released[#released + 1], reply = vote, '1' end -- concat would format a number
  replies[i] = reply or ''
  k = k + (verb == 'a' and 3 or 2)
end
if released[1] then call('DEL', unpack(released)) end
return table.concat(replies, '\n')
