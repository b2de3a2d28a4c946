-- Conditions that the fast paths share. PostgreSQL inlines these functions.

-- begin_v2 is begin_call without the check for a standby, which rejects the row
-- lock that follows with the same SQLSTATE.
create or replace function SCHEMA.begin_v2(p_limit text) returns text language sql volatile as $$
  select set_config('lock_timeout', p_limit, true)
    || case when current_setting('synchronous_commit') = 'off' then set_config('synchronous_commit', 'on', true) end
$$;

-- current_v2 implies admits and not stale. It also implies that every token
-- below the end of the current step is within the range that ask accepts.
create or replace function SCHEMA.current_v2(r SCHEMA.record, p_now bigint, p_set bigint, p_max bigint,
  p_server text, p_life bigint, p_seen pg_lsn) returns boolean language sql volatile as $$
  select r.version = 1 and p_set = any (r.serves) and r.boot = SCHEMA.boot() and p_max <= r.longest
    and r.ends <= p_now + r.longest and p_now >= r.moved
    and p_now - r.moved < case when p_now / 300000000 > r.step then 300000000 else 600000000 end
    and r.step < least(p_now / 300000000 + 16000, 134217727)
    and not SCHEMA.fell_back(r, p_server, p_life, p_seen)
$$;

-- plain_v2 reports whether a row has a counter, no evicted owner, and no
-- tombstone that belongs to p_owner or that settle_name would change.
create or replace function SCHEMA.plain_v2(n SCHEMA.lock, p_owner bytea, p_now bigint, p_longest bigint)
returns boolean language sql immutable as $$
  select n.known and n.forced is null and (n.tomb_owners is null
    or p_owner <> all (n.tomb_owners) and p_now < all (n.tomb_until) and p_now + 2 * p_longest >= all (n.tomb_until))
$$;

-- sole_v2 reports whether a row has exactly one vote, which settle_name would
-- neither remove nor shorten.
create or replace function SCHEMA.sole_v2(n SCHEMA.lock, p_now bigint, p_longest bigint) returns boolean language sql immutable as $$
  select cardinality(n.until) = 1 and n.until[1] > p_now and n.until[1] <= p_now + p_longest
$$;

-- keep_v2 is the column keep after a vote that ends at p_end. p_far is the
-- latest end that any vote can have.
create or replace function SCHEMA.keep_v2(p_keep bigint, p_far bigint, p_end bigint) returns bigint language sql immutable as $$
  select greatest(least(p_keep - 600000000, p_far), p_end) + 600000000
$$;
