-- Presents a single call to the fast path as a series of one. Tables are costly, so the outputs share
-- two: a call either writes or releases, and its reply follows the last use of args.
local packed, from, to = ARGV[1], 1, 1
local terms, args, writes = sub(packed, 33), {sub(KEYS[2], #tag + 5), sub(packed, 1, 32)}, {'', '', '', ''}
local replies, released = args, writes
