local TOKENS = 'leasehold:tokens' -- the counter of a server that is no node of a cluster
