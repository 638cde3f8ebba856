local TOKENS = 'leasehold:tokens' -- the token counter outside a cluster
