/** Chinese texts of the topic tree. */

export const tree = {
  "Topic tree": "主题树",
  "Live traffic": "实时流量",
  Watch: "开始观察",
  "Choose a topic to see its value.": "选择一个主题以查看它的值。",
  sampled: "抽样",
  live: "实时",
  "{n} messages/s": "{n} 条消息/秒",
  "This filter is busy, so the tree shows a sample and its counts may be too low. A narrower filter shows more.":
    "此过滤器流量较大，主题树只显示抽样，计数可能偏低。缩小过滤器范围可以看到更多。",
  "The page has no room for some topics. Choose a narrower filter.": "页面容纳不下部分主题。请缩小过滤器范围。",
  "(empty)": "（空）",
  "Name begins with": "名称开头",
  "{n} more with traffic": "另有 {n} 个有流量",
  "{n} retained": "{n} 条保留",
  "Number to plot": "要绘制的数值",
  Plot: "曲线",
  "Messages seen": "已观察到的消息",
  "Messages/s": "消息/秒",
  "Watch this branch": "观察此分支",
  "Delete branch…": "删除分支…",
  "Expiry and properties": "过期时间和属性",
  "Show the latest": "显示最新消息",
  "Latest messages": "最近的消息",
  "Retained messages in {filter}: {n}. They are deleted on all nodes, and cannot be restored.":
    "{filter} 中有 {n} 条保留消息。它们将从所有节点上删除，且无法恢复。",
  "Too many pages watch live traffic. Stop one of them, and try again.": "观察实时流量的页面太多。请停止其中一个后重试。",
  "It does not decode: {why}": "无法解码：{why}",
};
