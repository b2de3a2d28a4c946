-- Releases an exclusive vote that needs no tombstone. The including script deletes the vote's key.
repeat
  local vote, counter = got[k], got[k + 1]
  if not vote or counter and find(counter, '[WR]', -1) or sub(packed, -2) ~= ' 0' then break end
  if sub(vote, 1, 2) ~= 'w ' or find(vote, sub(packed, 1, -2), 3, true) ~= 3 then break end -- the owner and attempt
  local ends = match(vote, '^%d+ (%d+) ', #packed + 2)
  if not ends or ends ~= unexpired and ends + 0 <= now then break end
  unexpired, reply = ends, 1
until true
