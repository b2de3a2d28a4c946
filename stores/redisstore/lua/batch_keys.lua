-- Batch runs the fast path for several calls. ARGV holds series of calls; see fast.lua. Each series
-- has its opcode joined with its number of calls, its terms, and the name and the owner of each call.
--
-- This file derives the calls' keys, which costs the server and the client less than sending them.
-- If an ACL denies one of them, the read fails, and the batch skips all calls.
local args, keys, read = ARGV, {KEYS[1]}, redis.pcall
local names, repeated = {}, {} -- ":NAME" by the key of its vote; the indices of votes that an earlier call also uses
do
  local votes, counters, tombs, k, at = tag .. 'vote', tag .. 'count', tag .. 'tomb:', 2, 1
  while args[at] do
    local acquires, to = sub(args[at], 1, 1) == 'a', at + 2 * sub(args[at], 2)
    for j = at + 2, to, 2 do
      local name = args[j]
      local vote = votes .. name
      if names[vote] then repeated[#repeated + 1] = k end
      names[vote], keys[k], keys[k + 1] = name, vote, counters .. name
      if acquires then keys[k + 2] = tombs .. args[j + 1] .. name end
      k = k + (acquires and 3 or 2)
    end
    at = to + 2
  end
end
