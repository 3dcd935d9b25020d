/** Chinese of the texts that nodes report. `reported.js` explains the placeholders. */

export const reports = {
  // Settings and plugins.
  default: "默认值",
  cluster: "集群",
  "`{key}` for this zone.": "此 Zone 的 `{key}`。",
  "Older name of `{key}`.": "`{key}` 的旧名称。",
  "EMQ X Internal ACL Module": "acl.conf 访问规则",
  "EMQ X Delayed Publish Module": "延迟发布",
  "EMQ X Presence Module": "上下线通知",
  "EMQ X Topic Rewrite Module": "主题重写",
  "EMQ X Subscription Module": "代理订阅",
  "EMQ X Slow Subscribers Statistics Module": "慢订阅统计",
  "Births of Sparkplug as retained certificates": "将 Sparkplug 出生消息保留为证书",
  "EMQ X Topic Metrics Module": "主题统计",
  "EMQ X Trace Module": "日志追踪",
  "Users and ACL rules in the cluster": "集群内置的用户和访问规则",
  "Dashboard and its HTTP API": "Dashboard 及其 HTTP API",
  "HTTP API for applications": "供应用使用的 HTTP API",
  "Bridges to other MQTT brokers": "到其他 MQTT 服务器的桥接",
  "Events of clients and messages for a web server": "向 Web 服务器发送客户端和消息事件",
  "Metrics for a push gateway of Prometheus": "向 Prometheus Pushgateway 推送指标",
  "Authentication and ACL by a web service": "HTTP 认证与授权",
  "Authentication and ACL by JSON Web Tokens": "JWT 认证与授权",
  "Authentication and ACL from {name}": "{name} 认证与授权",
  "{+why}. Nothing has changed": "{+why}。未做任何更改",
  "Gateway for CoAP": "CoAP 网关",
  "Gateway for LwM2M": "LwM2M 网关",
  "Gateway for MQTT-SN": "MQTT-SN 网关",
  "Gateway for STOMP": "STOMP 网关",
  "Hook servers by gRPC": "gRPC 钩子服务器",
  "Rules and their actions": "规则及其动作",
  "Pre-shared keys": "预共享密钥",
  "Retained messages": "保留消息",

  // Decisions about access.
  ban: "封禁",
  user: "用户",
  right: "访问规则",
  login: "认证",
  cache: "缓存",
  zone: "Zone",
  node: "节点",
  "client id": "客户端 ID",
  "user name": "用户名",
  address: "地址",
  "its client id": "其客户端 ID",
  "its user name": "其用户名",
  "all clients": "所有客户端",
  "{name} was asked.": "已询问 {name}。",
  "acl_nomatch decides, as no rule applies.": "没有规则匹配，由 acl_nomatch 决定。",
  "Its {+of} is banned by {by}.": "其{+of}已被封禁：{by}。",
  "An ACL rule of {+of}, for {topic}.": "针对{+of}的访问规则：{topic}。",
  "It logged in as a superuser, which may do everything.": "它以超级用户身份登录，不受限制。",
  "The ACL in its token decides.": "由其令牌中的权限决定。",
  "{name} has failed.": "{name} 出错。",
  "A back end": "某个后端",
  "The filter is refused: {+why}.": "过滤器被拒绝：{+why}。",
  "a worker needs QoS 1 or 2 and a persistent session: switch clean session off, and with MQTT 5.0 give a session expiry. Or update the queue with --allow-clean":
    "工作者需要 QoS 1 或 2 以及持久会话：请关闭 clean session，使用 MQTT 5.0 时还需设置会话过期时间。或者用 --allow-clean 更新队列",
  "there is no stream {name}; {+advice}": "不存在流 {name}；{+advice}",
  "there is no stream {name}": "不存在流 {name}",
  "the filter of a reader may have {n} bytes": "读取者的过滤器最多 {n} 字节",
  "readers cannot share a position; subscribe to {filter}@START/FILTER": "读取者不能共享位置；请订阅 {filter}@START/FILTER",
  "START is latest, earliest or a time: {+why}": "START 应为 latest、earliest 或一个时间：{+why}",
  "the stream has no such topic; subscribe to {stream}@earliest/{filter}": "流中没有此主题；请订阅 {stream}@earliest/{filter}",
  "{text} is no time: write -{age} for an age": "{text} 不是时间：表示多久之前请写 -{age}",
  "a persistent reader needs a replicated session": "持久读取者需要复制会话",
  "workers of the queue {name} subscribe to {filter}": "队列 {name} 的工作者应订阅 {filter}",
  "readers of the stream {name} subscribe to {stream}@earliest/{filter}": "流 {name} 的读取者应订阅 {stream}@earliest/{filter}",
  "The ACL cache has this answer of {name}.": "ACL 缓存中有 {name} 的此答复。",
  "The ACL cache has this earlier answer. It holds until acl_cache_ttl has passed, or the cache is cleared.":
    "ACL 缓存中有此较早的答复。它在 acl_cache_ttl 到期或缓存被清除之前有效。",
  "It cannot log in: {+why}": "它无法登录：{+why}",
  "It may be unable to log in: {+why}": "它可能无法登录：{+why}",
  "The topic is not $delayed/SECONDS/TOPIC with a valid delay and an ordinary topic.":
    "主题不是带有效延迟和普通主题的 $delayed/SECONDS/TOPIC。",
  "Its login names no tenant, and tenants.required is on.": "其登录未指明租户，而 tenants.required 已开启。",
  "Its login names two tenants.": "其登录指明了两个租户。",
  "Its login names a tenant that does not exist.": "其登录指明的租户不存在。",
  "Its tenant has reached max_connections.": "其租户已达到 max_connections。",
  "Its tenant has reached max_sessions, or may store no more.": "其租户已达到 max_sessions，或不能再存储。",
  "It is not connected, and its login by {name} may give it other rights. These steps hold only without those.":
    "它未连接，通过 {name} 登录时可能获得其他权限。以下步骤仅适用于没有这些权限的情况。",
  "Its tenant is suspended or does not exist.": "其租户已暂停或不存在。",
  "Only a platform client may use the topics of tenants.": "只有平台客户端可以使用租户的主题。",
  "Neither its client id nor its user name has a password here.": "其客户端 ID 和用户名都没有内置密码。",
  "{name} has never answered the shipped {key}.": "{name} 从未响应过出厂的 {key}。",
  "{name} allows it.": "{name} 允许。",
  "{name} denies it.": "{name} 拒绝。",
  "{name} has no rule for it.": "{name} 没有匹配的规则。",
  "{name} has failed: {+why}.": "{name} 出错：{+why}。",
  "No ACL rule that was added by command applies.": "通过命令添加的访问规则都不匹配。",
  "No rule of acl.conf applies.": "acl.conf 中没有规则匹配。",
  "line {n}: {+rule}": "第 {n} 行：{+rule}",
  "{file} line {n}: {rule}": "{file} 第 {n} 行：{rule}",
  "No ban applies.": "未被封禁。",
  "enable_ban is off in this zone.": "此 Zone 关闭了 enable_ban。",
  "It has proved who it is.": "它已证明身份。",
  "SCRAM knows only the default group, not user_group.": "SCRAM 只认识默认组，不认识 user_group。",
  "bypass_auth_plugins is on in this zone, so allow_anonymous alone decides.":
    "此 Zone 开启了 bypass_auth_plugins，仅由 allow_anonymous 决定。",
  "allow_anonymous = false_quick_deny refuses clients without a user name.":
    "allow_anonymous = false_quick_deny 拒绝没有用户名的客户端。",
  "{name} is asked, and lets it in if its password is right.": "将询问 {name}，密码正确即可连接。",
  "It has a password here, and gets in if it sends the right one.": "它设有内置密码，密码正确即可连接。",
  "A login method refuses it.": "某个认证方式拒绝了它。",
  "auth.on_error = deny refuses it, as a login method has failed: {+why}.":
    "认证方式出错，按 auth.on_error = deny 拒绝：{+why}。",
  "allow_anonymous lets in clients that have no password here.": "allow_anonymous 允许未设密码的客户端连接。",
  "allow_anonymous is off: clients that have no password here stay out.": "allow_anonymous 已关闭：未设密码的客户端不能连接。",
  "The node has not finished joining its cluster.": "节点尚未完成加入集群。",
  "The node is short of memory, and takes no new clients.": "节点内存不足，不接受新客户端。",
  "enable_acl is off in the zone {zone}: everything is allowed.": "Zone {zone} 关闭了 enable_acl：全部允许。",
  "acl_read_check is delivery in the zone {zone}: each message is checked instead.":
    "Zone {zone} 的 acl_read_check 为 delivery：改为检查每条消息。",
  "acl_read_check is subscribe in the zone {zone}: only subscriptions are checked.":
    "Zone {zone} 的 acl_read_check 为 subscribe：只检查订阅。",
  "No message has this topic: name one without wildcards.": "没有消息使用此主题：请指定不含通配符的主题。",
  "{name} is not asked about deliveries, and no earlier source allows it.": "投递时不会询问 {name}，且之前的来源均未允许。",
  "It is within the limits of the zone {zone}.": "未超出 Zone {zone} 的限制。",
  "max_qos_allowed of the zone {zone} is {n}.": "Zone {zone} 的 max_qos_allowed 为 {n}。",
  "{key} is off in the zone {zone}.": "Zone {zone} 关闭了 {key}。",
  "The client id is not allowed in the zone {zone}: max_clientid_len is {n}.":
    "Zone {zone} 不接受此客户端 ID：max_clientid_len 为 {n}。",
  "The topic is invalid, or above max_topic_levels of the zone {zone}, {n}.":
    "主题无效，或超过 Zone {zone} 的 max_topic_levels（{n}）。",
  "The topic is invalid.": "主题无效。",
  "The zone {zone} refuses it: {+why}.": "Zone {zone} 拒绝：{+why}。",

  // Ends of connections.
  "The client disconnected.": "客户端主动断开。",
  "The connection was closed or lost, without a DISCONNECT of the client.": "连接关闭或中断，客户端未发送 DISCONNECT。",
  "It had jobs of a declared queue, and acknowledged nothing within its time-out.":
    "它持有声明队列的任务，但在时限内没有任何确认。",
  "The client was silent for longer than its keep-alive allows.": "客户端保活超时。",
  "Another connection uses the same client id.": "另一连接使用了相同的客户端 ID。",
  "An operator or a ban ended the session.": "会话被运维人员或封禁终止。",
  "More messages waited for the client than force_shutdown_policy allows.": "积压的消息超过了 force_shutdown_policy。",
  "The node was short of memory, and most of it was used for this client.": "节点内存不足，且此客户端占用最多。",
  "The node could not reach a quorum of disks for a persistent session.": "节点无法为持久会话取得多数派。",
  "Its session moved from memory to the disks of the cluster.": "其会话已从内存迁移到集群磁盘。",
  "Its listener was removed.": "其监听器已被删除。",
  "The node stopped, or joined or left a cluster.": "节点停止，或加入、离开了集群。",
  "The client sent a packet above max_packet_size.": "客户端的报文超过了 max_packet_size。",
  "Its login was removed or banned, its certificate revoked, or its tenant suspended.":
    "其登录已被删除或封禁、证书已被吊销，或租户已被暂停。",
  "The client did something that the rules do not allow.": "客户端的操作被访问规则拒绝。",
  "The broker ended the connection: {+why}.": "Broker 断开了连接：{+why}。",
  "The user name or the password is wrong.": "用户名或密码错误。",
  "Clients without a valid login may not connect.": "未通过认证的客户端不能连接。",
  "The client is banned.": "客户端已被封禁。",
  "The node was short of memory, or had too many passwords to compare.": "节点内存不足，或待验证的密码过多。",
  "The node had not finished joining its cluster, or stopped.": "节点尚未完成加入集群，或已停止。",
  "The client id is empty, too long or not allowed, or its session has another owner.":
    "客户端 ID 为空、过长或不被允许，或其会话属于其他所有者。",
  "The CONNECT was refused: {+why}.": "CONNECT 被拒绝：{+why}。",

  // Steps of a message.
  "it came from {+from}": "来自 {+from}",
  "this node has published it": "由本节点发布",
  "{client} has published it": "由 {client} 发布",
  "allowed: {+rule}": "允许：{+rule}",
  "denied: {+rule}": "拒绝：{+rule}",
  "its zone has no access control": "其 Zone 未启用访问控制",
  "it waits for the time of its publication": "等待发布时间",
  "it is retained for later subscribers": "已为之后的订阅者保留",
  "{filter} matches, with {n} subscribers here": "匹配 {filter}，此处有 {n} 个订阅者",
  "no client subscribes to its topic": "没有客户端订阅该主题",
  "it is handed to the replicated sessions": "已交给复制会话",
  "a quorum has it on disk": "多数副本已将其写入磁盘",
  "a quorum of session group {n} has it on disk": "会话组 {n} 的多数副本已将其写入磁盘",
  "it is relayed to session group {n}": "中继到会话组 {n}",
  "the replicated sessions refuse it: {+why}": "复制会话拒收：{+why}",
  "it is queued for {client}": "已进入 {client} 的队列",
  "it is queued for {client} as a member of {group}": "已进入 {client} 的队列（{group} 的成员）",
  "it is queued until {client} connects": "已入队，等待 {client} 连接",
  "it is stored in {+place}": "已存入{+place}",
  "it is a dead letter of {+queue}: {+why}": "已成为{+queue} 的死信：{+why}",
  "it has failed at {client}: {+why}": "在 {client} 处失败：{+why}",
  "the stream {name}": "流 {name}",
  "the queue {name}": "队列 {name}",
  "the relay to group {n}": "通往会话组 {n} 的中继",
  "its worker disconnected": "其工作者已断开连接",
  "its worker did not acknowledge it in time": "其工作者未及时确认",
  "its worker refused it": "其工作者已拒收",
  "it exceeds the maximum packet size of its worker": "超过其工作者的最大报文长度",
  "the ACL denies it to all workers": "ACL 不允许任何工作者接收",
  "it has QoS 2, and the session of its worker ended": "其 QoS 为 2，且工作者的会话已结束",
  "the rule has just been changed": "规则刚刚被更改",
  "it waits for a member of {group}": "等待 {group} 的成员接收",
  "it is offered to other members of {group}": "转交给 {group} 的其他成员",
  "{n} more subscriptions match, and are not listed": "另有 {n} 个订阅匹配，未逐一列出",
  "its session has expired": "其会话已过期",
  "its session has ended": "其会话已结束",
  "it has begun a new session": "它已开始新会话",
  "the group has no members": "该组已没有成员",
  "there is no quorum": "未达到多数",
  "the disk or the memory for replicated sessions is full": "复制会话的磁盘或内存已满",
  "the queue of a subscriber is full (mqueue_overflow)": "某个订阅者的队列已满（mqueue_overflow）",
  "the buffer of a sink is full": "某个输出目标的缓冲区已满",
  "there is no room for more delayed messages": "无法容纳更多延迟消息",
  "a hook server has stopped it": "被钩子服务器拦截",
  "the ACL denies the will": "ACL 不允许该遗嘱",
  "its queue was cut, as the disk or the memory is nearly full": "磁盘或内存将满，其队列已被截短",
  "a member that may have got it has lost its session": "可能已收到它的成员丢失了会话",
  "the publisher is banned (recheck_publishers)": "发布者已被封禁（recheck_publishers）",
  "the gateway or its client has rejected it": "网关或其客户端已拒收",
  "it goes to {+to}": "转发到 {+to}",
  "it waits for {node}, which is out of reach": "等待不可达的 {node}",
  "it waits until {client} can take it": "等待 {client} 接收",
  "it was sent to {client} with QoS {qos}": "已发给 {client} （QoS {qos}）",
  "it was sent again to {client} with QoS {qos}": "已重发给 {client} （QoS {qos}）",
  "it expired before {client} could take it": "在 {client} 接收前已过期",
  "{client} does not get it: {+why}": "{client} 收不到：{+why}",
  "nobody gets it: {+why}": "无人收到：{+why}",
  "{client} has received it ({packet})": "{client} 已收到（{packet}）",
  "{client} has refused it: {+why}": "{client} 拒收：{+why}",
  "another thread of this node": "本节点的另一线程",
  "too many messages wait for it": "积压的消息过多",
  "further steps in this part of the node are left out": "节点此部分的后续步骤已省略",
  "it is not connected, and its queue takes no messages of QoS 0": "它不在线，且队列不存 QoS 0 消息",
  "its queue was full, and a newer message came": "队列已满，又有新消息到达",
  "the mountpoint makes its topic too long": "加上挂载点后主题过长",
  "the node is short of memory": "节点内存不足",
  "the client has used up its quota": "客户端配额已用完",
  "the ACL denies it the topic": "ACL 不允许其接收该主题",
  "its subscription leaves out own messages": "其订阅排除了自己的消息",
  "it reads too slowly for messages of QoS 0": "它读取 QoS 0 消息太慢",
  "it is larger than the client accepts": "超过客户端可接受的大小",

  // Dropped and refused messages.
  "{+text}. Clients: {names}": "{+text}。客户端：{names}",
  "{+text}. Nodes: {names}": "{+text}。节点：{names}",
  "{+text}. Users: {names}": "{+text}。用户：{names}",
  "{+text}. Users: {names} and others": "{+text}。用户：{names} 等",
  "{+text}. Clients: {names} and others": "{+text}。客户端：{names} 等",
  "{+text}. Nodes: {names} and others": "{+text}。节点：{names} 等",
  "{n} messages {+how}": "{n} 条消息{+how}",
  "1 message {+how}": "1 条消息{+how}",
  "dropped, as the queue of a subscriber is full (max_mqueue_len, max_mqueue_bytes)":
    "被丢弃：订阅者队列已满（max_mqueue_len、max_mqueue_bytes）",
  "dropped from the largest queues, as the disk or the memory for replicated sessions is nearly full":
    "从最大的队列中被丢弃：复制会话的磁盘或内存将满",
  "dropped, as no disk has an intact copy": "被丢弃：所有磁盘上都没有完好的副本",
  "of a publisher refused, as the queue of a subscriber is full (mqueue_overflow)": "被拒绝：订阅者队列已满（mqueue_overflow）",
  "of QoS 0 dropped, as a subscriber reads too slowly": "（QoS 0）被丢弃：订阅者读取太慢",
  "dropped, as a subscriber does not accept packets of that size": "被丢弃：订阅者不接受这么大的报文",
  "dropped with a session that force_shutdown_policy has ended": "随 force_shutdown_policy 终止的会话被丢弃",
  "dropped with a session that was evicted, as the node is short of memory": "随因内存不足而驱逐的会话被丢弃",
  "dropped with sessions that were never resumed, as disk or memory is short. An empty session counts as one":
    "因磁盘或内存不足，随从未恢复过的会话被丢弃。空会话按一条计",
  "dropped, as the node that was to get them has ended": "被丢弃：目标节点已终止",
  "of QoS 2 dropped with a member of a shared group that may have got them": "（QoS 2）随可能已收到它们的共享组成员被丢弃",
  "dropped from memory, as this node has stopped or changed its cluster": "从内存中丢弃：本节点已停止或更换了集群",
  "dropped, as the queue for a node that cannot be reached is full": "被丢弃：不可达节点的队列已满",
  "dropped, as the silent node for which they waited has ended or was removed": "被丢弃：所等待的无响应节点已终止或被移除",
  "of a publisher dropped, as too many wait for another node or thread": "被丢弃：发往其他节点或线程的积压过多",
  "of a publisher refused, as the node is short of memory (node.max_memory), or its tenant may store no more":
    "被拒绝：节点内存不足（node.max_memory），或其租户不能再存储更多数据",
  "refused, as a publisher has used up its quota": "被拒绝：发布者配额已用完",
  "of a publisher refused, as no quorum of disks has confirmed them in time": "被拒绝：未及时得到多数派磁盘确认",
  "of a publisher refused, as the disk or the memory for replicated sessions is full": "被拒绝：复制会话的磁盘或内存已满",
  "of the HTTP API refused, as the node is busy": "（来自 HTTP API）被拒绝：节点繁忙",
  "refused, as a publisher exceeds max_packet_size": "被拒绝：超过 max_packet_size",
  "of a publisher refused, as a hook server has given them an invalid topic, QoS or size":
    "被拒绝：钩子服务器返回的主题、QoS 或大小无效",
  "of a publisher refused, as the delay is invalid or the mount point makes the topic too long":
    "被拒绝：延迟无效，或加上挂载点后主题过长",
  "of a publisher refused, as there is no room for more delayed messages": "被拒绝：延迟消息已达上限",
  "of a publisher not retained, as a limit of the retainer is reached": "未被保留：已达保留消息的限制",

  // Alarms of a node.
  "{id} still uses an old TLS file: {+why}": "{id} 仍在使用旧的 TLS 文件：{+why}",
  "The client may read no topic of this shared filter.": "客户端无权读取此共享过滤器的任何主题。",
  "{id} is closed: {+why}": "{id} 已关闭：{+why}",
  "{id} on {address} is closed: {+why}. It opens when that is mended": "{address} 上的 {id} 已关闭：{+why}。问题解决后自动开启",
  "{+why}. It opens when the address is there": "{+why}。地址可用后自动开启",
  "the host does not have this address": "主机没有此地址",
  "{+why}. It opens when the port is free": "{+why}。端口空闲后自动开启",
  "{+why}. It opens when the files are valid": "{+why}。文件有效后自动开启",
  "port {n} is in use": "端口 {n} 被占用",
  "The buffer of {+name} is {percent} % full": "{+name} 的缓冲区已用 {percent} %",
  "{+name} has dropped {count} records: {+cause}": "{+name} 已丢弃 {count} 条记录：{+cause}",
  "The receiver of {+name} takes no records: {+error}": "{+name} 的接收方不接收记录：{+error}",
  "{+name} has {count} waiting records, the oldest for {n} s": "{+name} 有 {count} 条记录在等待，最早的已等待 {n} 秒",
  "{+name} has {n} dead letters": "{+name} 有 {n} 条死信",
  "The dead letters of {+name} are at their limit, so the messages of {n} keys are refused":
    "{+name} 的死信已达上限，因此拒绝 {n} 个键的消息",
  "newer dead letters have replaced them": "已被更新的死信取代",
  "The web hook posts no events: {+why}": "Web Hook 不发送事件：{+why}",
  "it has no buffer {}": "该节点没有缓冲区 {}",
  "the resource is disabled, so the records of its actions wait. When a buffer is full, its publishers wait too":
    "资源已停用，其动作的记录会等待。缓冲区满时，发布者也会等待",
  "the rule is disabled, so at_least_once does not hold: new messages are acknowledged, but never reach its sinks. Waiting records are still sent":
    "规则已停用，at_least_once 不再成立：新消息会被确认，但不会到达其目标。等待中的记录仍会发送",
  "there is no buffer {name}": "没有缓冲区 {name}",
  "The buffer of {+name} cannot use its disk: {+error}": "{+name} 的缓冲区无法使用磁盘：{+error}",
  "Resource {type}({id}) is down": "资源 {type}({id}) 不可用",
  "Resource {type}({id}) refuses the login": "资源 {type}({id}) 拒绝登录",
  "the SQL of rule {rule}": "规则 {rule} 的 SQL",
  "action {name} ({type}, {resource}) of rule {rule}": "规则 {rule} 的动作 {name}（{type}，{resource}）",
  "the buffer is full": "缓冲区已满",
  "the time to live is over": "已超过存活时间",
  "the record is larger than the buffer": "记录大于缓冲区",
  "a file of the buffer is damaged": "缓冲区的文件已损坏",
  "the dead letters are at their limit": "死信已达上限",
  "{source} has no effect on this node, which has no listener {listener}":
    "本节点没有监听器 {listener}，因此 {source} 在本节点不生效",
  "{key}: this node has no listener {listener}": "{key}：本节点没有监听器 {listener}",
  "set stomp.allow_anonymous = false, and change stomp.default_user.passcode":
    "请设置 stomp.allow_anonymous = false，并修改 stomp.default_user.passcode",
  "Settings of EMQX 5 are not applied: {+why}": "EMQX 5 的配置未生效：{+why}",
  "{used} of {limit} bytes of memory are used": "已用内存 {used} 字节，上限 {limit} 字节",
  "{name} does not answer ({+error}). Clients that only it knows are refused until it does; connected ones stay. The node tries it again when a client asks":
    "{name} 无响应（{+error}）。恢复前，只有它认识的客户端会被拒绝；已连接的不受影响。有客户端请求时节点会重试",
  "{name} uses another server, because {server} has failed or was too slow. The node tries that one again once a minute, when a client asks":
    "{name} 正在使用另一台服务器，因为 {server} 出现故障或响应过慢。有客户端请求时，节点每分钟重试一次该服务器",
  "The certificate for connections between nodes {+verb}: {end}. Replace the files that node.ssl_dist_optfile names. The end is that of {name} in {file}":
    "节点间连接的证书{+verb}：{end}。请更换 node.ssl_dist_optfile 指定的文件。到期的是 {file} 中的 {name}",
  "The certificate of {user} {+verb}: {end}. Replace its files. The end is that of {name} in {file}":
    "{user} 的证书{+verb}：{end}。请更换文件。到期的是 {file} 中的 {name}",
  "A CA that {user} trusts {+verb}: {end}. Renew or remove {name} in {file}, as its servers are refused from then on":
    "{user} 信任的 CA {+verb}：{end}。请更新或移除 {file} 中的 {name}，此后其服务器会被拒绝",
  "A CA that {user} trusts {+verb}: {end}. Renew or remove {name} in {file}, as its clients are refused from then on":
    "{user} 信任的 CA {+verb}：{end}。请更新或移除 {file} 中的 {name}，此后其客户端会被拒绝",
  "A revocation list of {user} {+verb}: {end}. Renew {file}, as the clients of {name} are refused from then on":
    "{user} 的吊销列表{+verb}：{end}。请更新 {file}，此后 {name} 的客户端会被拒绝",
  "{id} lacks the revocation list of {lists}. Clients that need a full list are refused":
    "{id} 缺少 {lists} 的吊销列表。需要完整列表的客户端会被拒绝",
  "{id} accepts no clients, as the open files are used up. Raise their limit ({max}) by LimitNOFILE or `ulimit -n`":
    "打开文件数已用尽，{id} 无法接受客户端。请用 LimitNOFILE 或 `ulimit -n` 提高上限（{max}）",
  "{id} gets no further messages, as it sends no PUBCOMP": "{id} 未发送 PUBCOMP，因此收不到后续消息",
  "{id} gets no further messages, as it acknowledges none. The oldest is for {topic}, from {publisher}. `{command}` removes it":
    "{id} 未确认任何消息，因此收不到后续消息。最早一条的主题为 {topic}，来自 {publisher}。可用 `{command}` 移除",
  "{id} closes its connection at the same message each time. It is for {topic}, from {publisher}. `{command}` removes it":
    "{id} 每次都在同一条消息处断开连接。其主题为 {topic}，来自 {publisher}。可用 `{command}` 移除",
  "No node has a session of this client id, so its user name is not known. These steps hold only without one.":
    "没有节点持有该客户端 ID 的会话，因此用户名未知。以下步骤仅适用于无用户名的情况。",
  "{title}: the receiver has taken the record": "{title}：接收方已接收该记录",
  "{title}: the record waits for another attempt: {+cause}": "{title}：该记录等待重试：{+cause}",
  "{title}: the record is given up: {+cause}": "{title}：该记录已被放弃：{+cause}",
  "{title}: the record is a dead letter: {+cause}": "{title}：该记录已成为死信：{+cause}",
  "{key} has its shipped value and was never answered ({+error}), so the other sources decide about rights. If {name} is for logins only, remove that setting ({origin}) and run `{command}`":
    "{key} 仍是出厂值且从未得到响应（{+error}），授权由其他来源决定。若 {name} 只用于认证，请删除该配置（{origin}）并执行 `{command}`",
  "has expired": "已过期",
  expires: "即将过期",
  "The tenant {id} is slowed or refused by {limits}": "租户 {id} 因 {limits} 被限速或拒绝",
  "{id} has reached max_connections ({n}) and refuses new clients": "{id} 已达 max_connections（{n}），拒绝新客户端",
  "An operator has stopped {id}: `{command}` opens it": "运维人员停止了 {id}：可用 `{command}` 开启",
  "connection congested": "连接拥塞",
  "The disk has failed to store records ({+error}). They are written again until it takes them; a power cut before that loses them. Look for errors of the disk (dmesg, smartctl) and replace it if there are any. This alarm stays until it is cleared: {command}":
    "磁盘未能保存记录（{+error}）。节点会重写直到成功；此前断电会丢失记录。请检查磁盘错误（dmesg、smartctl），如有则更换。此告警须手动解除：{command}",
  "Records cannot be written ({+error}). Publishers of retained and delayed messages, and of those for sessions on disk, get no acknowledgement until the disk takes them. Make room there, or look for its errors (dmesg)":
    "无法写入记录（{+error}）。写入成功前，保留消息、延迟消息和磁盘会话消息的发布者得不到确认。请释放空间或检查磁盘错误（dmesg）",
  "The disk does not answer. Publishers of retained and delayed messages, and of those for sessions on disk, get no acknowledgement until it does. Look for its errors (dmesg)":
    "磁盘无响应。恢复前，保留消息、延迟消息和磁盘会话消息的发布者得不到确认。请检查磁盘错误（dmesg）",
  "Other members of the cluster supply theirs, except delayed messages and sessions, which only this node has":
    "其他成员会补齐记录，但仅存于本节点的延迟消息和会话除外",
  "The record store was damaged ({files}) and is mended. No record is missing": "存储曾损坏（{files}），已修复，没有记录丢失",
  "The last write to the record store is incomplete ({files}). If the host lost power, {+kinds} of its last second may be missing; if only the process was killed, nothing is missing that was acknowledged. {+rest}":
    "存储的最后一次写入不完整（{files}）。若主机断电，最后一秒的{+kinds}可能丢失；若只是进程被终止，已确认的数据没有丢失。{+rest}",
  "The record store was damaged ({files}) by a power cut or a failing disk. Some {+kinds} may be missing; all records that could be read are there. {+rest}":
    "存储因断电或磁盘故障而损坏（{files}）。部分{+kinds}可能丢失；可读的记录都已保留。{+rest}",
  "{+text}. The damaged parts are in {path}": "{+text}。损坏的部分在 {path}",
  "LwM2M registrations": "LwM2M 注册",
  "LwM2M registrations, {+rest}": "LwM2M 注册、{+rest}",
  "LwM2M registrations are not stored, as lwm2m.max_stored_bytes is reached or the disk is behind":
    "已达到 lwm2m.max_stored_bytes 或磁盘写入滞后，LwM2M 注册未被存储",
  "The LwM2M device {endpoint} has registered with the DTLS identity {+identity}. Set lwm2m.check_identity to on or off":
    "LwM2M 设备 {endpoint} 以 DTLS 身份 {+identity} 注册。请将 lwm2m.check_identity 设为 on 或 off",
  "retained messages": "保留消息",
  "retained messages, {+rest}": "保留消息、{+rest}",
  "delayed messages": "延迟消息",
  "delayed messages, {+rest}": "延迟消息、{+rest}",
  "messages and subscriptions of sessions": "会话的消息和订阅",
  "messages and subscriptions of sessions, {+rest}": "会话的消息和订阅、{+rest}",
  "users, bans and rights": "用户、封禁和访问规则",
  "{n}% cpu usage": "CPU 使用率 {n}%",
  "System memory usage is higher than {n}%": "系统内存使用率高于 {n}%",
  "{free} of {all} are available on the disk of {path}. When it is full, publishers of retained and delayed messages, and of those for sessions on disk, get no acknowledgement. Make room there":
    "{path} 所在磁盘共 {all}，剩余 {free}。写满后，保留消息、延迟消息和磁盘会话消息的发布者得不到确认。请释放空间",
  "the node starts, and its listeners are not open yet": "节点正在启动，监听器尚未开启",
  "the node stops": "节点正在停止",
  "the node has not finished joining its cluster": "节点尚未完成加入集群",
  "all listeners are closed": "所有监听器都已关闭",

  // Alarms of the cluster.
  "The clock of {node} is {n} s {+side} that of this node. Set both by NTP: of two writes the later one by these clocks wins, and bans and messages expire by them":
    "{node} 的时钟比本节点{+side} {n} 秒。请用 NTP 校时：写入的先后以及封禁和消息的过期都取决于时钟",
  "ahead of": "快",
  behind: "慢",
  "Partition occurs at node {node}": "与节点 {node} 之间发生网络分区",
  "Messages for {node} wait: neither this node nor that one can connect to the other. `{command}` says why":
    "发往 {node} 的消息积压：两个节点互相无法连接。运行 `{command}` 查看原因",
  "Messages for {node} wait for {n} s: that node or the network is too slow. `{command}` says more":
    "发往 {node} 的消息已等待 {n} 秒：该节点或网络太慢。运行 `{command}` 查看详情",
  "{node} was stopped": "{node} 已被停止",
  "{node} is down: {+why}. Start it, or run `{command}` if it is gone for good":
    "{node} 已宕机：{+why}。请启动它；若已永久下线，请执行 `{command}`",
  "This node refuses clients: the cluster of {member} misses a member named {own}, and this node does not have its data. Run `{join}` here. If this node is meant to stay alone, run `{remove}` on {other}, or `flockmq cluster leave` here":
    "本节点拒绝客户端：{member} 的集群缺少名为 {own} 的成员，而本节点没有它的数据。请在此执行 `{join}`。若要独立运行，请在 {other} 上执行 `{remove}`，或在此执行 `flockmq cluster leave`",
  "this node has not reached it": "本节点未能连上它",
  "it was stopped": "它已被停止",
  "its process has ended without an orderly stop": "其进程异常退出",
  "nothing arrives from it, so its host or the network has failed": "收不到它的数据，其主机或网络出现故障",
  "its process has ended, and a new one runs at its address": "其进程已退出，该地址上运行着新进程",
  "it is no longer in the cluster of this node": "它已不在本节点的集群中",
  "cluster.state in the data directory was damaged or missing, and is restored from its copy. Nothing is lost. Look for errors of the disk (dmesg, smartctl)":
    "数据目录中的 cluster.state 损坏或缺失，已从副本恢复，没有丢失数据。请检查磁盘错误（dmesg、smartctl）",
  "cluster.state in the data directory is damaged and has no readable copy. This node runs alone, with its data and a new identity. If it was a member of a cluster, run `flockmq cluster join` with the name of another member; otherwise `{command}`":
    "数据目录中的 cluster.state 已损坏且没有可读副本。本节点保留数据，以新身份独立运行。若它曾属于集群，请用另一成员的名称执行 `flockmq cluster join`；否则执行 `{command}`",
  "This node refuses persistent sessions and messages for them: {+why}": "本节点拒绝持久会话及发给它们的消息：{+why}",
  "This node refuses persistent sessions and all messages of QoS 1 and 2: it has no data or no list of members, and its cluster may be out of reach. `flockmq cluster discovery` shows who is silent. If this is a new cluster, start these nodes or run `flockmq durable found`":
    "本节点拒绝持久会话及所有 QoS 1、2 消息：它没有数据或成员列表，其集群可能不可达。`flockmq cluster discovery` 显示无响应的节点。若是新集群，请启动这些节点或执行 `flockmq durable found`",
  "The {+what} of {node} is nearly full. So the largest queues lose their oldest messages or refuse new ones (mqueue_overflow), and if that is not enough, this node refuses all messages for persistent sessions. Clients can still take theirs. Make room there, or end the sessions with the longest queues: `{command}`":
    "{node} 的{+what}将满。最大的队列会丢弃最旧的消息或拒绝新消息（mqueue_overflow）；若仍不够，本节点将拒绝发给持久会话的所有消息。客户端仍可接收已有消息。请释放空间，或结束队列最长的会话：`{command}`",
  "A sync of this node's disk takes {own_ms} ms, and {others_ms} ms on a quorum of the others. So this node leaves the lead to them, and its own persistent clients wait longer. Check the disk":
    "本节点磁盘同步一次需 {own_ms} 毫秒，其他多数节点只需 {others_ms} 毫秒。因此本节点不担任领导者，其持久客户端的等待时间更长。请检查磁盘",
  disk: "磁盘",
  memory: "内存",
  "This node refuses the persistent sessions of the session groups {groups}, and messages for them: {+why}":
    "本节点拒绝会话组 {groups} 的持久会话及发给它们的消息：{+why}",
  "it has no current copy, and no other node serves it": "本节点没有最新副本，也没有其他节点为其提供服务",
  "This node refuses all messages of QoS 1 and 2: it has not reached a replica of the session groups {groups} since it started":
    "本节点拒绝所有 QoS 1、2 消息：自启动以来未能连接会话组 {groups} 的任何副本",
  "Session group {group}: {+why}": "会话组 {group}：{+why}",
  "Session groups {groups}: {+why}": "会话组 {groups}：{+why}",
  "The session groups {groups} have {n} of {all} copies: {+why}. {+rest}":
    "会话组 {groups} 应有 {all} 个副本，现有 {n} 个：{+why}。{+rest}",
  "A further failure may stop them or lose messages": "再有故障可能导致不可用或丢失消息",
  "This new node is getting its replicas of the session groups that lack a copy. Stop no other node until it is ready. `flockmq durable status` shows the progress":
    "此新节点正在接收缺少副本的会话组的副本。在它就绪之前请勿停止其他节点。可用 `flockmq durable status` 查看进度",
  "Copies of the sessions are removed, damaged or restored from a backup, and the others were no quorum. {+fate}. Other nodes may name further groups. This alarm stays until it is cleared: {command}":
    "部分会话副本被删除、损坏或从备份恢复，其余副本不足多数派。{+fate}。其他节点可能还会列出别的组。此告警须手动解除：{command}",
  "The session groups {groups} had no copy left and have begun empty: ALL their sessions and messages are lost":
    "会话组 {groups} 已没有任何副本，从空状态重新开始：其全部会话和消息均已丢失",
  "The session groups {groups} had no copy left and have begun empty: ALL their sessions and messages are lost. {+rest}":
    "会话组 {groups} 已没有任何副本，从空状态重新开始：其全部会话和消息均已丢失。{+rest}",
  "The session groups {groups} go on with the longest copy that is left: what only the other copies had is lost":
    "会话组 {groups} 使用剩余最长的副本继续运行：仅存于其他副本的内容已丢失",
  "it takes too long": "耗时过长",
  "its disk does not take them ({+error}). Make room there, or look for its errors (dmesg)":
    "磁盘无法写入（{+error}）。请释放空间或检查磁盘错误（dmesg）",
  "the nodes find no leader. `flockmq durable status` shows whose disk is stuck":
    "无法选出领导者。`flockmq durable status` 显示哪个节点的磁盘卡住",
  "it has no quorum without {nodes}. Keep their data. Start these nodes or mend the network. If they are lost for good, `flockmq cluster force-leave` lets the others go on without the messages that only they had":
    "缺少 {nodes}，无法形成多数派。请保留其数据。请启动这些节点或修复网络。若已永久丢失，`flockmq cluster force-leave` 可让其余节点继续运行，但仅存于其上的消息会丢失",
  "This node has no replica of the sessions yet. It waits for {nodes}: start or upgrade these nodes, or remove them":
    "本节点还没有会话副本，正在等待 {nodes}：请启动、升级或移除这些节点",
  "{node} runs a release before 0.6, which cannot be in a cluster with this version. {+advice}":
    "{node} 运行 0.6 之前的版本，无法与本版本组成集群。{+advice}",
  "it may run a release before 0.6. {+advice}": "对方可能运行 0.6 之前的版本。{+advice}",
  "Upgrade all nodes to 0.6 first, or stop all nodes and start them with this version":
    "请先把所有节点升级到 0.6，或停止所有节点后再用本版本启动",
  "The other nodes went on without messages that this node has; one of them has started on an old copy of its disk. This node adds its queues to theirs, so messages may come twice and out of order, also with QoS 2. Changes of subscriptions may be lost. This alarm stays until it is cleared: {command}":
    "其他节点在缺少本节点部分消息的情况下继续运行，其中一个是从旧的磁盘副本启动的。本节点将合并队列，消息可能重复或乱序，QoS 2 也不例外。订阅变更可能丢失。此告警须手动解除：{command}",
  "The copies of the sessions on {nodes} are removed, damaged or restored from a backup, and the others were no quorum. The cluster goes on with the longest copy that is left. Messages and subscriptions that only the former had are lost. This alarm stays until it is cleared: {command}":
    "{nodes} 上的会话副本被删除、损坏或从备份恢复，其余副本不足多数派。集群使用剩余最长的副本继续运行，仅存于前者的消息和订阅已丢失。此告警须手动解除：{command}",
  "{+why}. `flockmq durable status` shows the progress": "{+why}。`flockmq durable status` 显示进度",
  "{+why}. With mqtt.session_alone_after, one of two nodes goes on by itself":
    "{+why}。设置 mqtt.session_alone_after 后，两个节点中的一个可自行继续运行",
  "its disk has no room for a copy of {size}. Make room there, or end the sessions with the longest queues. Do not delete data/replica: it may have messages that no other node has":
    "磁盘容纳不下 {size} 的副本。请释放空间，或结束队列最长的会话。请勿删除 data/replica：其中可能有其他节点没有的消息",
  "Queues that are full or nearly full: {n} ({queues}). A full queue {+next}. The limits are max_mqueue_bytes and max_mqueue_len, or the options of a stream or declared queue. Let the clients take their messages, or free the publishers by ending a session with its queue, or each member of a shared group: `{command}`":
    "{n} 个队列已满或即将写满（{queues}）。队列满后会{+next}。上限由 max_mqueue_bytes 和 max_mqueue_len，或消息流、声明的队列的选项决定。请让客户端取走消息，或结束会话及其队列（共享组则结束其每个成员）以放行发布者：`{command}`",
  "Queues that have dropped acknowledged messages: {n} ({queues}). This alarm stays until their consumers have taken the next message, which has the user property queue-gap, or their sessions have ended":
    "{n} 个队列丢弃了已确认的消息（{queues}）。消费者取走带有用户属性 queue-gap 的下一条消息或其会话结束后，此告警才会解除",
  "drops its oldest messages": "丢弃最旧的消息",
  "holds its publishers back": "暂停其发布者",
  "holds its publishers back, but drops its oldest messages for new ones that others take too":
    "暂停其发布者，但对于其他接收方也需要的新消息，会丢弃最旧的消息",
  "drops its oldest messages or holds its publishers back (mqueue_overflow)": "丢弃最旧的消息或暂停其发布者（mqueue_overflow）",
  "Keep the data of {nodes}, and start these nodes again. They have stopped before their hand-over was complete, and may have the only copy of persistent sessions. Then raise node.stop_timeout, or remove them with `flockmq cluster leave`":
    "请保留 {nodes} 的数据，并重新启动这些节点。它们在移交完成前已停止，可能持有持久会话的唯一副本。之后请调大 node.stop_timeout，或用 `flockmq cluster leave` 移除它们",
  "a scale-down may have to copy {size} to one node, which takes about {needed} s, but node.stop_timeout is {limit} s":
    "缩容可能需要向一个节点复制 {size}，约需 {needed} 秒，而 node.stop_timeout 为 {limit} 秒",
  "raise node.stop_timeout (in the Helm chart: terminationGracePeriodSeconds), or remove nodes with `flockmq cluster leave`":
    "请调大 node.stop_timeout（Helm chart 中为 terminationGracePeriodSeconds），或用 `flockmq cluster leave` 移除节点",
  "This node goes on with the replicated sessions without {node} (mqtt.session_alone_after). New messages are on one disk only, and messages may come twice when the nodes meet again. Start that node or mend the network":
    "本节点在缺少 {node} 的情况下继续提供复制会话（mqtt.session_alone_after）。新消息只存于一块磁盘，节点重新连通后消息可能重复。请启动该节点或修复网络",
  "Queued messages are damaged on the disk of this node. {+fate}. Check the disk. This alarm stays until it is cleared: {command}":
    "本节点磁盘上的队列消息已损坏。{+fate}。请检查磁盘。此告警须手动解除：{command}",
  "No node has an intact copy of some, and these are dropped": "部分消息在所有节点上都没有完好的副本，已被丢弃",
  "It gets them from the other nodes": "本节点将从其他节点获取这些消息",
  "it is getting a copy of them from the leader": "正在从领导者获取副本",
  "it has no copy of them yet": "还没有副本",
  "its copy is catching up": "副本正在追赶",
  "their division waits for a second copy. Start another member, or remove those that are down":
    "会话分组正在等待第二个副本。请启动另一个成员，或移除已停止的成员",
  "The replicated sessions have {n} of {all} copies: {+why}. A further failure may stop them or lose messages":
    "复制会话应有 {all} 个副本，现有 {n} 个：{+why}。再有故障可能导致不可用或丢失消息",
  "{+node} does not answer": "{+node} 无响应",
  "{+node} does not answer, {+rest}": "{+node} 无响应，{+rest}",
  "{+node} is behind or its disk is stuck": "{+node} 落后或磁盘卡住",
  "{+node} is behind or its disk is stuck, {+rest}": "{+node} 落后或磁盘卡住，{+rest}",
  "a member has no vote yet": "有成员尚无投票权",
  "{+node} lacks the disk space or memory for a copy": "{+node} 没有足够的磁盘空间或内存来存放副本",
  "{+node} lacks the disk space or memory for a copy, {+rest}": "{+node} 没有足够的磁盘空间或内存来存放副本，{+rest}",

  // Links and events of the cluster.
  "The network works again, and `flockmq cluster heal` merges the two sides.":
    "网络已恢复，可用 `flockmq cluster heal` 合并两侧。",
  "Its cookie is another one (node.cookie).": "它的 cookie 不同（node.cookie）。",
  "TLS fails: one of the two nodes does not accept the certificate of the other.": "TLS 失败：一方不接受对方的证书。",
  "The two versions have no protocol in common.": "两个版本没有共同的协议。",
  "Another node answers at its address.": "该地址上响应的是另一个节点。",
  "Another program answers at its address.": "该地址上响应的是其他程序。",
  "It was stopped.": "它已被停止。",
  "It does not run: its host refuses connections.": "它未运行：主机拒绝连接。",
  "It restarts.": "它正在重启。",
  "Nothing arrives from it: its host or the network is down.": "收不到它的数据：主机或网络故障。",
  "{node} has become a member.": "{node} 已成为成员。",
  "{was} is now called {node}.": "{was} 已改名为 {node}。",
  "{node} was absent for longer than cluster.autoclean allows.": "{node} 的缺席时间超过了 cluster.autoclean。",
  "{node} was removed by an operator.": "{node} 已被运维人员移除。",
  "{node} was replaced by a new node of the same name.": "{node} 已被同名的新节点取代。",
  "{node} has left the cluster.": "{node} 已离开集群。",
  "{node} is running.": "{node} 正在运行。",
  "Nothing arrives from {node}.": "收不到 {node} 的数据。",
  "{node} has restarted.": "{node} 已重启。",
  "{node} does not run any more: its host refuses connections.": "{node} 已不再运行：主机拒绝连接。",
  "{node} was stopped.": "{node} 已被停止。",
  "The network may be split: nothing arrives from {nodes}.": "可能发生了网络分区：收不到 {nodes} 的数据。",
  "All sides of the network split are together again.": "网络分区已全部合并。",
  "The network works again. `flockmq cluster heal` merges the sides of the split.":
    "网络已恢复，可用 `flockmq cluster heal` 合并分区。",
  "{own} joins the cluster of {node}.": "{own} 加入 {node} 的集群。",
  "{own} leaves its cluster.": "{own} 离开集群。",
  "{own} was removed from its cluster, says {node}.": "据 {node} 通知，{own} 已被移出集群。",

  // Discovery.
  "this node": "本节点",
  "a member of this cluster": "本集群的成员",
  "not joined: {+why}": "未加入：{+why}",
  "its cluster is younger, so it joins this one": "它的集群较新，将由它加入本集群",
  "it does not join by itself, see the alarm discovery_needs_join": "它不会自行加入，见告警 discovery_needs_join",
  "Discovery cannot join {joiner} and {target}, which has the older data. Run `flockmq cluster join {name}` on {node}, which sets the data there aside. If they should stay apart, change the discovery source":
    "自动发现无法合并 {joiner} 和数据较早的 {target}。请在 {node} 上执行 `flockmq cluster join {name}`，它的数据会被另行保存。若它们应保持分开，请修改发现来源",
  "its discovery is off, or it waits to join its own cluster": "它关闭了自动发现，或在等待加入自己的集群",
  "another cluster misses a member with the name of this node": "另一集群缺少与本节点同名的成员",
  "being joined: its cluster is the oldest": "正在加入：它的集群最早建立",
  "another node was asked, whose cluster is as old or older": "已请求另一节点，其集群建立得同样早或更早",
  "no answer ({+why})": "无响应（{+why}）",
  "this is no name of a node": "这不是节点名",
  "the answer names no node": "响应中没有节点",

  // The doctor.
  certificate: "证书",
  clock: "时钟",
  discovery: "自动发现",
  messages: "消息",
  name: "名称",
  port: "端口",
  process: "进程",
  time: "时间",
  version: "版本",
  "way back": "反向连接",
  "own name": "本节点名称",
  "own certificate": "本节点证书",
  "name resolution": "域名解析",
  "the examination was not through in time": "诊断超时",
  "try again; the network is very slow": "网络很慢，请重试",
  "{host} cannot be resolved on this machine: {+error}": "本机无法解析 {host}：{+error}",
  "other nodes reach this one by the host in node.name: enter it in DNS or /etc/hosts, or use an IP address":
    "其他节点通过 node.name 中的主机名访问本节点：请将它加入 DNS 或 /etc/hosts，或使用 IP 地址",
  "{host} is this machine ({address})": "{host} 是本机（{address}）",
  "{host} is {address}, which is no address of this machine": "{host} 解析为 {address}，不是本机地址",
  "unless a NAT leads here, correct node.name, DNS or /etc/hosts": "除非经 NAT 转到本机，请修正 node.name、DNS 或 /etc/hosts",
  "that is no node name": "这不是节点名",
  "a node name is Name@Host; Name has letters, digits, _ and - only; Host is an IP address or a full host name":
    "节点名形如 Name@Host；Name 只含字母、数字、_ 和 -；Host 是 IP 地址或完整主机名",
  "that is this node": "这是本节点",
  "{host} cannot be resolved: {+error}": "无法解析 {host}：{+error}",
  "check the spelling; enter the host in DNS or /etc/hosts of this machine": "请检查拼写，或将主机加入 DNS 或本机的 /etc/hosts",
  "{node} reaches this node": "{node} 能连到本节点",
  "{node} does not reach this node: {+error}": "{node} 连不到本节点：{+error}",
  "over there, this node's name must resolve to this machine, and a firewall must let its port through":
    "对方须能把本节点名称解析到本机，且防火墙须放行其端口",
  "{node} got no answer from this node": "{node} 未收到本节点的响应",
  "a firewall drops packets from there to this node's port, or this node's name resolves to another machine there":
    "防火墙丢弃了对方发往本节点端口的数据包，或对方把本节点名称解析到了别的机器",
  "the port mapper (epmd) at {address} knows no node of that name": "{address} 上的 epmd 没有该节点",
  "no port mapper (epmd) at {address}: {+error}": "{address} 上没有 epmd：{+error}",
  "{address} accepts connections": "{address} 接受连接",
  "it is in epmd mode (port {port}, WITH_EPMD is set there), this node in ekka mode: start both the same way":
    "对方为 epmd 模式（端口 {port}，设置了 WITH_EPMD），本节点为 ekka 模式：请用相同方式启动",
  "it is in ekka mode (port {port}, WITH_EPMD is not set there), this node in epmd mode: start both the same way":
    "对方为 ekka 模式（端口 {port}，未设置 WITH_EPMD），本节点为 epmd 模式：请用相同方式启动",
  "start the node there (emqx start), correct its name (the number at its end decides the port), or let the port through the firewall there":
    "请启动该节点（emqx start）、修正名称（末尾数字决定端口），或在其防火墙放行端口",
  "start the node there with WITH_EPMD=1, and let port 4369 and its own through":
    "请用 WITH_EPMD=1 启动该节点，并放行 4369 及其自身端口",
  "start the machine, or let the port through a firewall between the two": "请启动该机器，或在两者间的防火墙放行端口",
  "a node answers": "有节点响应",
  "a node answers, version {version}": "有节点响应，版本 {version}",
  "both use TLS": "双方都使用 TLS",
  "for secrets, with keys that the nodes make": "用于机密信息，密钥由节点自行生成",
  "none until it is upgraded": "升级之前没有",
  "each trusts the other's certificate": "双方互相信任证书",
  "none needed": "不需要",
  "the two have a version of the protocol in common": "双方有共同的协议版本",
  "it admits this node": "对方接纳本节点",
  "{member} has not invited this node. To join it, {+advice}": "{member} 没有邀请本节点。若要加入，{+advice}",
  "The cluster has no secret of its own until its upgrade ends. Everybody who reaches its port can join it":
    "升级结束之前，集群没有自己的密钥。任何能访问其端口的人都可以加入",
  "upgrade all members, and start or force-leave the absent ones": "请升级所有成员，并启动或 force-leave 缺席的成员",
  "it has not invited this node": "对方没有邀请本节点",
  "this node has not invited it": "本节点没有邀请对方",
  "run `flockmq cluster invite {joiner}` on {member}, and connect from the address of that name":
    "请在 {member} 上执行 `flockmq cluster invite {joiner}`，并从该名字的地址连接",
  "It lacks the secret of the cluster, and has not invited this node.": "它没有集群的密钥，也没有邀请本节点。",
  "it is {name}@{host}": "对方是 {name}@{host}",
  "the clocks are {n} s apart": "时钟相差 {n} 秒",
  "let both machines keep their time by NTP; the later write wins, by these clocks":
    "请让两台机器用 NTP 校时；按时钟较晚的写入生效",
  "the port is open, but nothing answers": "端口已开放，但没有响应",
  "the node there hangs, or another program has its port: see log/ there": "该节点卡住，或端口被其他程序占用：请查看其 log/",
  "something else answers: {what}": "响应来自其他程序：{what}",
  "another program has the port, or an EMQ X runs there: nodes of the two cannot be in one cluster":
    "端口被其他程序占用，或那里运行的是 EMQ X：两者不能组成集群",
  "it uses TLS, this node does not": "对方使用 TLS，本节点没有",
  "this node uses TLS, it does not": "本节点使用 TLS，对方没有",
  "set cluster.proto_dist to inet_tls on both, or on neither": "双方的 cluster.proto_dist 须都是或都不是 inet_tls",
  "the certificates in node.ssl_dist_optfile must be signed by an authority that the other side has in its cacertfile":
    "node.ssl_dist_optfile 中的证书须由对方 cacertfile 中的 CA 签发",
  "it speaks no version of the protocol that this node knows": "对方不支持本节点的任何协议版本",
  "the cookies differ": "cookie 不一致",
  "set node.cookie to the same on both (or node.cookie_accept while changing it) and restart":
    "请把双方的 node.cookie 设为相同（更换期间可用 node.cookie_accept）并重启",
  "the node there is called {other}, not {node}": "该节点名为 {other}，不是 {node}",
  "use that name, or correct node.name there: the number at the end of a name decides its port":
    "请使用该名称，或修正对方的 node.name：名称末尾的数字决定端口",
  "it ended {day}": "已于 {day} 过期",
  "it ends {day}": "将于 {day} 过期",
  "valid until {day}": "有效期至 {day}",
  "renew it; a new file is read without a restart": "请续期；新文件无需重启即可生效",
  "the name servers do not answer": "域名服务器无响应",
  "it has {have} addresses only, and cluster.proto_dist asks for {want}": "它只有 {have} 地址，而 cluster.proto_dist 要求 {want}",
  "{address} refused: nothing listens there, or a firewall rejects the connection":
    "{address} 连接被拒绝：没有程序监听，或被防火墙拒绝",
  "{address} no answer: the host is down, or a firewall drops the connection": "{address} 无响应：主机宕机，或被防火墙丢弃",
  "{address} unreachable: there is no route to the host, or a firewall rejects the connection":
    "{address} 不可达：没有路由，或被防火墙拒绝",
  "{address} a firewall or a route of this host forbids the connection": "{address} 本机的防火墙或路由禁止此连接",
  "two processes run as this member, and the one that was started first is refused": "有两个进程以此成员身份运行，先启动的被拒绝",
  "was its data directory copied? Stop one of them": "数据目录是否被复制过？请停止其中一个",
  "messages for it wait: neither node can connect to the other": "发给它的消息积压：两个节点互相无法连接",
  "node roles": "节点角色",
  "only {n} of the {all} running nodes may vote, but persistent sessions should have {count} copies":
    "{all} 个运行中的节点里只有 {n} 个可以投票，而持久会话应有 {count} 个副本",
  "run more nodes with node.role = core: replicants do not vote": "请运行更多 node.role = core 的节点：replicant 节点不参与投票",
  "session groups": "会话组",
  "each of the {n} nodes stores all persistent sessions, so more nodes carry no more":
    "{n} 个节点各自存储全部持久会话，因此增加节点不会提高容量",
  "`flockmq durable divide` spreads them over the nodes, and cannot be undone":
    "`flockmq durable divide` 可将会话分散到各节点，此操作不可撤销",
  zones: "可用区",
  "the loss of one zone would cost the quorum: {voters} have the same node.rack":
    "失去一个可用区就会失去法定人数：{voters} 的 node.rack 相同",
  "login key": "登录密钥",
  "node.login_key_file {file} is not used, so first logins are slow: {why}":
    "未使用 node.login_key_file {file}，首次登录会很慢：{why}",
  "it lacks the login key of {node}, so devices that move between them log in slowly":
    "它没有 {node} 的登录密钥，在两者之间切换的设备登录会很慢",
  "{n} or more users need a slow hash each after a restart": "重启后至少 {n} 个用户各需一次慢哈希",
  "give all nodes the same file of at least 32 random bytes as node.login_key_file, and restart them in turn":
    "请为所有节点的 node.login_key_file 配置同一个至少含 32 个随机字节的文件，并逐个重启",
  "run nodes in at least three zones": "请在至少三个可用区中运行节点",
  "mend what is wrong above, or run the doctor over there: one direction is enough":
    "请解决上述问题，或在对方运行诊断：单向连通即可",
  "{strategy} rests until the next start, because this node left its cluster": "本节点已离开集群，{strategy} 暂停到下次启动",
  "{strategy} is switched off by `flockmq cluster discovery off`": "{strategy} 已被 `flockmq cluster discovery off` 关闭",
  "`flockmq cluster discovery on`, or a join, ends that at once": "执行 `flockmq cluster discovery on` 或加入集群即可立即恢复",
  "`flockmq cluster discovery on`, or a join, ends that": "执行 `flockmq cluster discovery on` 或加入集群即可恢复",
  "{strategy}: the first round goes on": "{strategy}：第一轮发现进行中",
  "{other} cannot connect to {own} from another host. Set node.name to an address that all nodes reach, and restart this node":
    "{other} 无法从其他主机连接到 {own}。请将 node.name 设为所有节点都能访问的地址，并重启本节点",
  "these records give addresses, but {own} has a host name. Put the address of each node into its node.name, or set cluster.dns.type = srv":
    "这些记录给出的是地址，但 {own} 使用主机名。请在每个节点的 node.name 中使用其地址，或设置 cluster.dns.type = srv",
  "it found nobody to be in a cluster with: check what was asked, and that the names it gave are node names that answer":
    "未发现可组成集群的节点：请检查查询内容，以及返回的名称是否为有响应的节点",

  // Rules
  "has no result": "没有结果",
  "has passed": "已通过",
  "has passed it to {actions}": "已将其交给 {actions}",
  "has failed: {+why}": "执行失败：{+why}",
  "line {n}, column {column}: {+what}": "第 {n} 行第 {column} 列：{+what}",
  "expected {+expected}, found {+found}": "应为 {+expected}，实为 {+found}",
  "the end": "语句结尾",
  "a topic in quotes": "带引号的主题",
  "AND, OR or the end": "AND、OR 或语句结尾",
  "a comma, WHERE or the end": "逗号、WHERE 或语句结尾",
  "\"{name}\" is a column, and is always missing; a text has single quotes: '{text}'":
    "\"{name}\" 是字段名，且始终不存在；文本须用单引号：'{text}'",
  "`{name}` is neither a column of the event nor an earlier alias, so it is always missing":
    "`{name}` 既不是事件的字段也不是之前的别名，因此始终不存在",
  "`{name}` is a missing column, not JSON null; use is_null(x) for a missing value and x = 'null' for JSON null":
    "`{name}` 是不存在的字段，而非 JSON null；判断缺失请用 is_null(x)，判断 JSON null 请用 x = 'null'",
  "`-{name}` is a subtraction; a key with a hyphen needs quotes": "`-{name}` 是减法；含连字符的键须加引号",
  "this is also true for JSON null, which is greater than every number; is_num(x) excludes it":
    "JSON null 大于任何数字，也满足此条件；可用 is_num(x) 排除",
  "the payload is a text and has no elements; write json_decode(payload)": "payload 是文本，没有元素；请写 json_decode(payload)",
  "this field gets a made-up name; name it with AS": "此字段的名称将自动生成；请用 AS 命名",
  "a doubled quote stays doubled in the text": "连续两个引号在文本中仍是两个",
  "clientid() is always missing; use the column clientid": "clientid() 始终没有值；请使用字段 clientid",
  "payload(path) does not decode JSON; write payload.a.b": "payload(path) 不解码 JSON；请写 payload.a.b",
  "two texts are compared by their bytes, so '15' is less than '9'; write the number without quotes":
    "文本按字节比较，因此 '15' 小于 '9'；数字请勿加引号",
  "arrays count from 1, so [0] is always missing": "数组下标从 1 开始，[0] 始终不存在",
  "the index `{name}` is looked up within the payload; give the array an alias first":
    "下标 `{name}` 会在 payload 中查找；请先为数组取别名",
  '"{topic}" is not a valid topic filter, so it matches nothing': '"{topic}" 不是有效的主题过滤器，不会匹配任何消息',
  '"{topic}" is a shared subscription; a rule takes the filter without the prefix':
    '"{topic}" 是共享订阅；规则中的过滤器不带此前缀',
  '"{topic}" never occurs; a topic filter such as "#" selects published messages':
    '"{topic}" 不会发生；请用 "#" 之类的主题过滤器选择消息',
  '"{topic}" starts no event by itself; name each event': '"{topic}" 本身不会启用事件；请逐个写出事件',
  '"{topic}" is not the name of an event': '"{topic}" 不是事件名称',
  "{host} cannot be reached: {+why}": "无法连接 {host}：{+why}",
  "TLS with {host} failed: {+why}": "与 {host} 的 TLS 握手失败：{+why}",
  "{host} took no connection within {limit}": "{host} 在 {limit} 内未接受连接",
  "{host} gave no answer within {limit}": "{host} 在 {limit} 内未应答",
  "{host} gave no answer: {+why}": "{host} 未应答：{+why}",
  "{host} gave no valid answer: {+why}": "{host} 的应答无效：{+why}",
  "the answer is {n} {reason}": "应答为 {n} {reason}",
  "A source lets it in.": "有数据源允许它连接。",
  "auth.on_error = deny, and a source has failed.": "auth.on_error = deny，且有数据源出错。",
  "No source of its listener knows it.": "它所在监听器的数据源都不认识它。",
  "enable_authn of the listener refuses clients without a user name.": "监听器的 enable_authn 会拒绝没有用户名的客户端。",
  "default value": "默认值",
  "Rules or resources of the configuration cannot run: {+problems}": "配置中的规则或资源无法运行：{+problems}",
  "A source refuses it.": "有数据源拒绝它。",

  // The security report.
  "{+text}. Remedy: {+remedy}": "{+text}。解决办法：{+remedy}",
  "change auth.jwt.secret": "请修改 auth.jwt.secret",
  "change management.default_application.secret": "请修改 management.default_application.secret",
  "dashboard user": "Dashboard 用户",
  "API application": "API 应用",
  "The {+account} `{name}` has the default password. It works for all programs of this host, also for a proxy that adds no header":
    "{+account} `{name}` 仍使用默认密码。本机的所有程序都能使用它，包括不添加转发头的代理",
  "jwt is not in effect, as it has no key": "jwt 未生效，因为它没有密钥",
  "set auth.jwt.secret, auth.jwt.pubkey or auth.jwt.jwks": "请设置 auth.jwt.secret、auth.jwt.pubkey 或 auth.jwt.jwks",
  "{file} is a test certificate": "{file} 是测试证书",
  "{key} is off, so anybody on the way to that server can pass for it": "{key} 已关闭，链路上的任何人都可以冒充该服务器",
  "remove that line, and name the server's authority in cacertfile": "请删除该行，并在 cacertfile 中指定服务器的 CA",
  "The resource {id} does not verify its server, so anybody on the way can pass for it":
    "资源 {id} 不校验其服务器，链路上的任何人都可以冒充它",
  "set its verify to true, and name the server's authority in cacertfile":
    "请将其 verify 设为 true，并在 cacertfile 中指定服务器的 CA",
  "replace it by one that your clients trust": "请换成客户端信任的证书",
  "{listener} on {address} admits everybody, although the node refuses anonymous clients":
    "节点拒绝匿名客户端，但 {address} 上的 {listener} 允许任何人接入",
  "bind it to 127.0.0.1, or give it another zone than internal": "请将其绑定到 127.0.0.1，或为其指定 internal 以外的 zone",
  "{protocol} admits everybody, although other listeners ask for a login": "其他监听器要求登录，但 {protocol} 允许任何人接入",
  "{listener} admits everybody, as a value of the cluster removes or disables {source} of the files":
    "集群的设置值删除或停用了文件中的 {source}，因此 {listener} 允许任何人接入",
  "restore the source with `flockmq conf unset {name}`, or delete it from the files too":
    "请用 `flockmq conf unset {name}` 恢复该认证源，或将其从文件中一并删除",
  "This node has lately refused these clients, as the ACL no longer allows a subscription. Their messages wait. Add a rule that allows it, or delete the session and its messages by `flockmq clients kick`: {clients}":
    "ACL 不再允许某个订阅，本节点最近拒绝了以下客户端，其消息仍在等待。请添加允许该订阅的规则，或用 `flockmq clients kick` 删除会话及其消息：{clients}",
  "These clients are disconnected, as the ACL denies a message that they will send again. Add a rule that allows it, or set acl_deny_action = ignore to acknowledge and drop it: {clients}":
    "ACL 拒绝了以下客户端将会重发的消息，因此它们被断开。请添加允许该消息的规则，或设置 acl_deny_action = ignore 以确认并丢弃：{clients}",
  "a tenant's device whose user is deleted or mistyped gets in without a tenant, and meets others there":
    "租户的设备若用户已被删除或用户名有误，会以无租户身份接入，并与其他此类设备互通",
  "Each client can take the session of another user by its client id": "任何客户端都能凭客户端 ID 接管其他用户的会话",
  "set {key} = {value}": "请设置 {key} = {value}",
  "each device gets the login of mqtt.sn.username without a password of its own":
    "每台设备无需自己的密码即可使用 mqtt.sn.username 登录",
  "keep the port in a private network, or unload emqx_sn": "请将该端口限制在私有网络内，或卸载 emqx_sn",
  "anonymous clients can log in": "匿名客户端可以登录",
  "remove {listener}, or give it another zone": "请删除 {listener}，或为其指定其他 zone",
  "add users or a source of authentication, and set {key} = false": "请添加用户或认证源，并设置 {key} = false",
  "allow each client the topics that it needs: from the first such rule on, only rules allow":
    "请为各客户端允许其需要的主题：从第一条此类规则起，只有规则才能放行",
  "The login is missing or wrong, or it names no tenant": "登录信息缺失或有误，或未指明租户",
  "A name with / cannot fill the mount point, unless the operator sets acl_placeholder_slashes = on":
    "含 / 的名称不能填入挂载点，除非运维人员设置 acl_placeholder_slashes = on",
  "{+rule}, for topics that begin with $": "{+rule}，针对以 $ 开头的主题",
  "The configured password of {users} is NOT IN EFFECT, as a stored one wins":
    "{users} 在配置中的密码未生效，因为已保存的密码优先",
  "set it by `flockmq users update` or `clientid update`, or remove its lines":
    "请用 `flockmq users update` 或 `clientid update` 设置密码，或删除相应的配置行",
  "no ACL is checked": "不检查 ACL",
  "banned clients can log in": "被禁止的客户端可以登录",
  "the ACL is open, so a client can use all topics that no rule denies ({+rule})":
    "ACL 是开放的，客户端可以使用未被规则拒绝的所有主题（{+rule}）",
  "allow only the topics that each client needs, and set {key} = deny": "请只允许各客户端需要的主题，并设置 {key} = deny",
  "each client can choose its address by a header, and so pass bans and ACL rules":
    "任何客户端都可以通过请求头自选地址，从而绕过黑名单和 ACL 规则",
  "name your proxies in node.trusted_proxies": "请在 node.trusted_proxies 中列出您的代理",
  "the traffic is not encrypted": "流量未加密",
  "use a listener with TLS, and remove this one or bind it to 127.0.0.1":
    "请使用 TLS 监听器，并删除此监听器或将其绑定到 127.0.0.1",
  "{name} is not in effect, as the rules of {file} come first and decide everything":
    "{name} 未生效，因为 {file} 的规则排在前面并决定了一切",
  "change the order, or remove the last rule of that file": "请调整顺序，或删除该文件的最后一条规则",
  "{name} is not in effect, as no listener asks it": "{name} 未生效，因为没有监听器使用它",
  "check auth_sources, acl_sources and bypass_auth_plugins of the zones":
    "请检查各 zone 的 auth_sources、acl_sources 和 bypass_auth_plugins",
  "{file} is NOT IN EFFECT, as the edited ACL that the cluster has stored replaces it":
    "{file} 未生效，因为集群保存的已编辑 ACL 取代了它",
  "edit the ACL in the dashboard, or return to the file by DELETE /api/v4/acl_file":
    "请在 Dashboard 中编辑 ACL，或通过 DELETE /api/v4/acl_file 恢复使用文件",
  "a file of ACL rules has changed, but the rules that the cluster has stored replace it":
    "ACL 规则文件已更改，但集群保存的规则取代了它",
  "{+origin}, which hides {+hidden}": "{+origin}，覆盖了 {+hidden}",
  "stored users": "已保存的用户",
  "stored users of the group {group}": "用户组 {group} 中已保存的用户",
  "stored rules": "已保存的规则",
  "stored accounts": "已保存的账户",
  "stored text, which hides the ACL file": "已保存的文本，覆盖了 ACL 文件",
  "{key} is NOT IN EFFECT here, as {winner} wins": "{key} 在此未生效，因为 {winner} 优先",
  "The change is NOT IN EFFECT on {names}, as {+why}. See `flockmq security`":
    "此更改在 {names} 上未生效，因为{+why}。请查看 `flockmq security`",
  "no source of authentication has these users": "没有认证源使用这些用户",
  "the ACL is off, or other sources decide everything": "ACL 已关闭，或其他来源决定了一切",
  "enable_ban is off": "enable_ban 已关闭",
};
