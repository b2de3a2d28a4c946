-- A full server with a volatile-* policy evicts any key that has a TTL. Votes, counters, readers and
-- queues therefore have none. Instead, the sorted set "idle" holds ":NAME" for each lock, by the
-- second from which its keys may be deleted. sweep.go explains when that happens.
--
-- The keys that have a TTL can be evicted. Without a turn or a marker of linger.lua, a waiter is
-- delayed. Without "forced", a holder is not told who removed its vote. Without a tombstone, a
-- request that arrives after its own rollback takes effect: it blocks the lock for a TTL and, if it
-- is a Force, removes the vote of a later holder, who does not notice until its next renewal.
local SWEEP_PAGE = CLUSTER and 8 or 200 -- a few milliseconds of work; a cluster is swept in all its partitions at once

-- sweep deletes the keys of up to most idle locks, and returns 1 if more may be due, or else 0.
-- Earlier releases give the counter a TTL instead of updating "idle", so such a lock may be in use
-- until that TTL ends.
local function sweep(most)
  local due = call('ZRANGEBYSCORE', tag .. 'idle', '-inf', time[1], 'LIMIT', '0', most)
  for _, name in ipairs(due) do
    local left = call('PTTL', tag .. 'count' .. name)
    if left >= 0 then
      call('ZADD', tag .. 'idle', fmt('%.0f', time[1] + floor(left / 1000) + 2), name)
    else
      call('DEL', tag .. 'vote' .. name, tag .. 'count' .. name, tag .. 'read' .. name, tag .. 'ends' .. name,
        tag .. 'queue' .. name, tag .. 'stay' .. name, tag .. 'line' .. name)
      call('ZREM', tag .. 'idle', name)
    end
  end
  return #due == most and 1 or 0
end

-- idle_from returns the score that keeps the keys of a lock for at least KEY_LIFE.
local function idle_from() return fmt(INTEGER, floor((now / 1000 + KEY_LIFE) / 1000) + 1) end

-- touch sets that score, given the key of a lock's vote. Each new lock removes up to two idle ones.
local function touch(vote)
  if call('ZADD', tag .. 'idle', 'GT', idle_from(), sub(vote, #tag + 5)) == 1 then sweep(2) end
end
